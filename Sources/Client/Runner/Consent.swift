import Client
import JobFile

extension TaskFailure {
  /// The error for a value that the operator has not allowed for `key`. The message ends with the setting that would
  /// allow it, as `DriverKeys` declares it.
  static func notAllowedByOperator(_ text: String, key: String, driver: String = "docker") -> TaskFailure {
    guard let consent = DriverKeys.all[driver]?.guarded[key] else {
      preconditionFailure("\(key) of the driver \(driver) is not declared to need consent")
    }
    return TaskFailure(.driver, "\(text); in \(key), \(consent.remedy)")
  }

  /// The checks of containers serve both drivers, and name Docker's block. A `podman` task is sent to its own.
  func namingPlugin(of driver: String) -> TaskFailure {
    guard driver == "podman" else { return self }
    var result = self
    result.text = text.replacing("plugin \"docker\"", with: "plugin \"\(DockerSettings.podmanPlugin)\"")
    return result
  }
}
