# A directory for the database, on one host. It outlives the job.
type      = "host"
name      = "shop-data"
plugin_id = "mkdir"

# One instance writes at a time. A job's volume block must name this access_mode.
capability {
  access_mode     = "single-node-single-writer"
  attachment_mode = "file-system"
}

# For jobs whose volume block has read_only = true.
capability {
  access_mode     = "single-node-reader-only"
  attachment_mode = "file-system"
}
