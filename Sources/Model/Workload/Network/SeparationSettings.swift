import Wire

/// What the operator has decided with `nomad network`. It is stored as the items of one variable, which only a
/// management token may read or write: the switch, the tenants, and `NAMESPACE/JOB` with a list of privileges.
public struct SeparationSettings: Hashable, Sendable {
  /// Items and privileges of later versions stay as they are.
  public private(set) var items: NameMap<String>

  /// The variable's path below `nomadd/`.
  public static let path = "network"
  private static let switchItem = "separation", tenantsItem = "tenants"

  /// The settings of a region without the variable, or of a new one.
  public init(isClosed: Bool) {
    items = [:]
    self.isClosed = isClosed
  }

  public init(items: NameMap<String>) { self.items = items }

  /// Any value but `open` closes the region.
  public var isClosed: Bool {
    get { items[Self.switchItem] != "open" }
    set { items[Self.switchItem] = newValue ? "closed" : "open" }
  }

  /// The namespaces that are separated also from what acts for them, in order; none in an open region. The leader adds
  /// each in which a policy lets somebody submit jobs who may not do so everywhere. It stays one when that policy goes,
  /// because its jobs may still run.
  public var tenants: [String] { isClosed ? words(in: Self.tenantsItem) : [] }

  /// Makes the namespaces tenants.
  public mutating func add(tenants names: [String]) {
    let all = Set(words(in: Self.tenantsItem) + names)
    items[Self.tenantsItem] = all.isEmpty ? nil : all.sorted().joined(separator: ",")
  }

  /// Removes all that is said about a namespace and its jobs.
  public mutating func forget(namespace: String) {
    for job in jobs where job.namespace == namespace { items[Self.item(of: job)] = nil }
    let others = words(in: Self.tenantsItem).filter { $0 != namespace }
    items[Self.tenantsItem] = nil
    add(tenants: others)
  }

  /// The jobs that have privileges. They need not exist.
  public var jobs: [JobKey] {
    items.names.compactMap { name -> JobKey? in
      let parts = name.split(separator: "/", maxSplits: 1)
      return parts.count == 2 ? JobKey(namespace: String(parts[0]), id: String(parts[1])) : nil
    }
  }

  /// Empty for a job that is not named.
  public func privileges(of job: JobKey) -> Set<NetworkPrivilege> {
    Set(words(of: job).compactMap(NetworkPrivilege.init))
  }

  /// Gives or takes one privilege.
  public mutating func set(_ privilege: NetworkPrivilege, of job: JobKey, to isGiven: Bool) {
    let list = words(of: job).filter { $0 != privilege.rawValue } + (isGiven ? [privilege.rawValue] : [])
    items[Self.item(of: job)] = list.isEmpty ? nil : list.sorted().joined(separator: ",")
  }

  private static func item(of job: JobKey) -> String { job.namespace + "/" + job.id }

  private func words(of job: JobKey) -> [String] { words(in: Self.item(of: job)) }
  private func words(in item: String) -> [String] { (items[item] ?? "").split(separator: ",").map(String.init) }
}
