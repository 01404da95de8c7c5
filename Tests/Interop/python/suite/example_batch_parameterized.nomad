job "example-batch" {
  type = "batch"

  parameterized {
    meta_required = ["time"]
  }

  group "batch" {
    task "wait" {
      driver = "raw_exec"

      config {
        command = "/bin/sleep"
        args    = ["${NOMAD_META_time}"]
      }
    }
  }
}
