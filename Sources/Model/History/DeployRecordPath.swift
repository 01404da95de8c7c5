import JSON

/// Where `nomad deploy` keeps its record of an application. That variable exists until the application is removed with
/// its data, so it tells an application from a plain job.
public enum DeployRecordPath {
  /// What the paths of all records begin with.
  public static let prefix: String = "nomadd-deploy/"

  /// A job's ID may have characters that a path may not.
  public static func of(_ job: String) -> String {
    prefix + job.percentEncoded().replacing(".", with: "%2E").replacing("%", with: "~")
  }
}
