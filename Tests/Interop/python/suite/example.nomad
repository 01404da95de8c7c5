job "example" {
  datacenters = ["dc1"]
  type        = "service"

  group "cache" {
    # The tests need a deployment that is still running.
    update {
      min_healthy_time = "4m"
    }

    task "redis" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args    = ["-c", "trap '' USR1; exec sleep 600"]
      }
    }
  }
}
