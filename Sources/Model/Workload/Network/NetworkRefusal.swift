import Wire

/// A connection of a task that its node has lately refused. Jobs of every namespace can read a node's attributes, so
/// names appear only as digests.
public struct NetworkRefusal: Hashable, Sendable {
  /// What the task has tried to reach.
  public enum Target: Hashable, Sendable {
    case metadata, host
    /// The digests of a job and of its service's name, which is empty if the port belongs to no service.
    case job(UInt64, service: UInt64)

    /// `job` is an `accessKey`, and `service` is in lower case.
    public init(_ job: JobKey, service: String?) {
      self = .job(NetworkRefusal.digest(of: job), service: CatalogShard.hash(service ?? ""))
    }
  }

  /// The digest of the task's job.
  public let caller: UInt64
  public let target: Target
  public let port: UInt16

  /// The node attribute whose value is `text(of:)`; absent without refusals. Each change is a write to Raft.
  public static let attribute = "unique.nomadd.network.refused"
  /// The limit on the refusals in that attribute.
  public static let countMax = 16

  /// `caller` is an `accessKey`.
  public init(caller: JobKey, target: Target, port: UInt16) {
    self.caller = Self.digest(of: caller)
    self.target = target
    self.port = port
  }

  private init?(_ text: Substring) {
    let parts = text.split(separator: ":", maxSplits: 3)
    guard parts.count >= 3, let caller = UInt64(parts[0]), let port = UInt16(parts[1]) else { return nil }
    self.caller = caller
    self.port = port
    switch parts[2] {
    case "metadata": target = .metadata
    case "host": target = .host
    default:
      guard parts.count == 4, let job = UInt64(parts[2]), let service = UInt64(parts[3]) else { return nil }
      target = .job(job, service: service)
    }
  }

  private var text: String {
    switch target {
    case .metadata: "\(caller):\(port):metadata"
    case .host: "\(caller):\(port):host"
    case .job(let job, let service): "\(caller):\(port):\(job):\(service)"
    }
  }

  /// The number that stands for a job.
  public static func digest(of job: JobKey) -> UInt64 { CatalogShard.hash(job.namespace + "/" + job.id) }

  /// The attribute's value, whatever the order. One job gets a quarter of the room, so that a scan hides no others.
  public static func text(of refusals: some Sequence<NetworkRefusal>) -> String {
    let kept = Dictionary(grouping: Set(refusals), by: \.caller).values.flatMap { own in
      own.map(\.text).sorted().prefix(countMax / 4)
    }
    return kept.sorted().prefix(countMax).joined(separator: ",")
  }

  /// Reads the attribute's value, and skips what it does not understand.
  public static func list(in text: String) -> [NetworkRefusal] {
    text.split(separator: ",", maxSplits: countMax).prefix(countMax).compactMap(NetworkRefusal.init)
  }
}
