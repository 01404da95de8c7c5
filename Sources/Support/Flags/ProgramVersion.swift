/// The version of both programs. docs/reference/compatibility.md explains the versions that peers see.
public enum ProgramVersion {
  /// nomadd's own version. scripts/release.sh reads it from this line for packages and releases. Between two
  /// releases it ends in 90, which every package manager sorts after the former and before the next.
  public static let own = "0.3.90"
  /// The Nomad release whose protocols and command line nomadd follows.
  public static let compatible = "2.0.5"
  /// What `-version` prints. Scripts that were written for Nomad look for `Nomad v` and a number.
  public static let text = "nomadd \(own) (compatible with Nomad v\(compatible))"
}
