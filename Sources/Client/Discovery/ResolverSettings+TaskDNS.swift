import Base
import Workload

extension ResolverSettings {
  /// The `resolv.conf` of a task whose name server is its client, at `address`. These settings are the host's.
  ///
  /// The file names no other server. musl, nginx and others ask all that are listed, which would send the names of
  /// services out of the cluster, and they believe the first "no such name", from whichever server.
  public func taskFile(nameServer address: IPAddress, job: JobKey) -> String {
    var lines = ["nameserver \(address)"]
    lines.append(
      (["search", SearchDomain.name(for: job)] + searches.filter { $0 != "." }).joined(separator: " "))
    // `ndots:0` is dropped, because musl ignores the search domains when it is set.
    let kept = options.filter { option in option != "ndots:0" }
    if !kept.isEmpty { lines.append((["options"] + kept).joined(separator: " ")) }
    return lines.map { line in line + "\n" }.joined()
  }
}
