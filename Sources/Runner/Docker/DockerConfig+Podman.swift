import Client
import Workload

extension DockerConfig {
  /// The `podman` driver uses Docker's keys, with a few exceptions.
  init(of task: TaskSpecification) throws(TaskFailure) {
    guard task.driver == "podman" else {
      try self.init(task.config)
      return
    }
    var config = NameMap<DriverValue>()
    for (name, value) in task.config {
      switch (name, value) {
      case ("image", .text(let image)): config[name] = .text(String(image.trimmingPrefix("docker://")))
      case ("entrypoint", .text): config[name] = .list([value])
      case ("working_dir", _): config["work_dir"] = value
      case ("userns", _): config["userns_mode"] = value
      case ("tmpfs", .list(let paths)):
        config["mounts"] = .list(paths.map { .map(["type": .text("tmpfs"), "target": $0]) })
      case ("devices", _):
        let keys = ["host_path", "container_path", "cgroup_permissions"]
        config[name] = .list(
          try value.texts(name).map { device in
            .map(
              NameMap(zip(keys, device.split(separator: ":")).map { (name: $0, value: DriverValue.text(String($1))) }))
          })
      default: config[name] = value
      }
    }
    try self.init(config)
  }
}
