import Base
import Wire
import Workload

/// What the name server knows of the private network. It describes the rules that the kernel has, not those to come.
public struct PrivateNames: Record, Hashable, Sendable {
  struct Caller: Record, Hashable, Sendable {
    var job = JobKey()
    var owner = JobKey()
    /// A task that runs once may be waiting for a name, in order to learn that a service is healthy.
    var runsOnce = false

    mutating func declare(_ field: inout Fields) {
      field("Job", &job)
      field("Owner", &owner)
      field("RunsOnce", &runsOnce)
    }
  }

  /// Whether the rules follow the catalog, so that a service that is missing here is worth waiting for. Not stored.
  public var isFollowing = false
  /// The IDs of the nodes that do not answer this one. Not stored.
  public var unreached: Set<String> = []
  private var addresses = NameMap<String>()
  private var callers = NameMap<Caller>()

  public init() {}

  /// Takes each service that has instances, with its name in lower case, and its stable address if it has one.
  public init(services: [(job: JobKey, name: String, address: String?)]) {
    addresses = NameMap(services.map { ("\(SearchDomain.label(for: $0.job))/\($0.name)", $0.address ?? "") })
  }

  public mutating func declare(_ field: inout Fields) {
    field("Addresses", &addresses)
    field("Callers", &callers)
  }

  /// Adds a task of this node. `owner` is the `accessKey` of its job. The tasks of a group may share an address.
  public mutating func addTask(at address: String, job: JobKey, owner: JobKey, runsOnce: Bool) {
    callers[address] = Caller(job: job, owner: owner, runsOnce: runsOnce || callers[address]?.runsOnce == true)
  }

  func caller(at address: IPAddress) -> Caller? { callers.isEmpty ? nil : callers["\(address)"] }

  func awaitsRule(for service: String, ofJob label: String) -> Bool {
    isFollowing && addresses["\(label)/\(service)"] == nil
  }

  func address(of service: String, ofJob label: String) -> IPAddress? {
    addresses.isEmpty ? nil : addresses["\(label)/\(service)"].flatMap { IPAddress($0) }
  }
}
