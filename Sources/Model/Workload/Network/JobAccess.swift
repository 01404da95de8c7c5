import Base
import Wire

/// Who may connect to a job on the private network, and what the operator has opened to it
/// (docs/guide/network.md). The children of a periodic or parameterized job share the record of their parent.
public struct JobAccess: Record, Hashable, Sendable {
  /// A service that the job declares, whether or not it has instances.
  public struct Service: Record, Hashable, Sendable {
    /// In lower case.
    public var name = ""
    /// The jobs to which its port is open. The ID, or both parts, may be `*`.
    public var callers: [JobKey] = []
    /// The values of its tags with `networkPrefix`.
    public var networks: [String] = []

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Callers", &callers, .omitEmpty)
      field("Name", &name)
      field("Networks", &networks, .omitEmpty)
    }

    /// Whether one of `callers` covers the job.
    public func admits(_ job: JobKey) -> Bool {
      callers.contains { ($0.namespace == "*" || $0.namespace == job.namespace) && ($0.id == "*" || $0.id == job.id) }
    }
  }

  public var key = JobKey()
  /// Whether the other jobs of its namespace need a grant too.
  public var isClosed = false
  /// In the order of their names.
  public var services: [Service] = []
  private var privileges: [String] = []

  /// The key in a job's `meta` whose value is `closed` or `open`.
  public static let metaKey = "nomadd_network"
  /// The start of the tag that opens a service to one caller.
  public static let tagPrefix = "nomadd.allow="
  /// The start of the tag that puts a service into a network of its job. Two services that both have such tags reach
  /// each other only if they share one.
  public static let networkPrefix: String = "nomadd.network="
  /// The limit on the services of one record, and on the callers of all of them.
  public static let countMax = 1024

  public init() {}

  /// Reads a job's own lines. Those that `problems(in:)` names open nothing.
  public init(_ job: JobDefinition, privileges: Set<NetworkPrivilege> = []) {
    key = JobKey(namespace: job.namespace, id: job.parentID.isEmpty ? job.id : job.parentID)
    isClosed = (job[json: \.meta].object?[Self.metaKey]?.string ?? "open") != "open"
    self.privileges = privileges.map(\.rawValue).sorted()
    var callers: [String: Set<JobKey>] = [:]
    var networks: [String: Set<String>] = [:]
    var room = Self.countMax
    for (name, block) in job.declaredServices.prefix(Self.countMax) {
      let joined: ArraySlice<String> = block.tags.filter { $0.hasPrefix(Self.networkPrefix) }.prefix(min(room, 16))
      room -= joined.count
      networks[name, default: []].formUnion(joined.map { String($0.dropFirst(Self.networkPrefix.count).prefix(128)) })
      let named = block.tags.compactMap { Self.caller(inTag: $0, of: job.namespace) }.prefix(room)
      room -= named.count
      callers[name, default: []].formUnion(named)
    }
    services = callers.keys.sorted().map { name in
      var service = Service()
      service.name = name
      service.callers = callers[name, default: []].sorted()
      service.networks = networks[name, default: []].sorted()
      return service
    }
  }

  public mutating func declare(_ field: inout Fields) {
    field("Closed", &isClosed, .omitEmpty)
    field("ID", &key.id)
    field("Namespace", &key.namespace)
    field("Privileges", &privileges, .omitEmpty)
    field("Services", &services, .omitEmpty)
  }

  /// Whether the operator has opened this to the job.
  public func has(_ privilege: NetworkPrivilege) -> Bool { privileges.contains(privilege.rawValue) }

  /// All that the operator has opened to the job.
  public var allowed: Set<NetworkPrivilege> { Set(privileges.compactMap(NetworkPrivilege.init)) }

  /// Whether the caller reaches every port of this job, without a grant or a privilege.
  public func isOpen(to caller: JobKey) -> Bool { caller == key || (!isClosed && caller.namespace == key.namespace) }

  /// Whether the caller reaches the port of the service with this name in lower case, without a privilege.
  public func admits(_ caller: JobKey, to service: String) -> Bool {
    isOpen(to: caller) || services.contains { $0.name == service && $0.admits(caller) }
  }

  /// The tag by which a service in `namespace` admits the caller.
  public static func tag(admitting caller: JobKey, in namespace: String) -> String {
    tagPrefix + (caller.namespace == namespace && !caller.id.contains("/") ? "" : caller.namespace + "/") + caller.id
  }

  /// One sentence, without a full stop, for each line that looks like ours and would not do what it says.
  public static func problems(in job: JobDefinition) -> [String] {
    var found: [String] = []
    if let value = job[json: \.meta].object?[metaKey]?.string, value != "closed", value != "open" {
      found.append("meta: \(metaKey) must be \"closed\" or \"open\", not \(value.quoted)")
    }
    for group in job.groups {
      let metas = [group[json: \.meta]] + group.tasks.map { $0[json: \.meta] }
      guard metas.contains(where: { $0.object?[metaKey] != nil }) else { continue }
      found.append("group \(group.name.quoted): \(metaKey) holds for a whole job; move it to the job's meta")
    }
    var count = 0
    for (name, block) in job.declaredServices {
      let tags = Set(block.tags)
      for tag in block.tags + block.canaryTags.filter({ !tags.contains($0) }) where tag.hasPrefix("nomadd.allow") {
        count += 1
        guard count <= countMax else { return found + ["a job can have at most \(countMax) tags \(tagPrefix)"] }
        let place = "service \(block.name.quoted): the tag \(tag.quoted)"
        if caller(inTag: tag, of: job.namespace) == nil {
          found.append("\(place) must be \(tagPrefix) and one of JOB, *, NAMESPACE/JOB, NAMESPACE/* or */*")
        } else if !tags.contains(tag) {
          found.append("\(place) has no effect in canary_tags; put it in tags")
        } else if name.contains("{") {
          found.append("\(place) needs a service name that is the same on every host; remove its variables")
        }
      }
    }
    return found
  }

  private static func caller(inTag tag: String, of namespace: String) -> JobKey? {
    guard tag.hasPrefix(tagPrefix), tag.utf8.count <= 300 else { return nil }
    let parts = tag.dropFirst(tagPrefix.count).split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
    guard let id = parts.last,
      parts.allSatisfy({ $0 == "*" || !($0.isEmpty || $0.contains { $0.isWhitespace || "*,$".contains($0) }) })
    else { return nil }
    let caller = JobKey(namespace: parts.count == 2 ? String(parts[0]) : namespace, id: String(id))
    // Anybody can give a job that name in a namespace of their own.
    return caller.namespace == "*" && caller.id != "*" ? nil : caller
  }
}

extension Job {
  /// The job as which this one counts on the private network: its parent, if it has one.
  public var accessKey: JobKey { parentID.isEmpty ? key : JobKey(namespace: key.namespace, id: parentID) }
}

extension JobDefinition {
  /// The services of all groups and tasks, with their names in lower case. Variables that are the same on every node
  /// are replaced, and any other leaves a `{`.
  public var declaredServices: [(name: String, block: ServiceBlock)] {
    var found: [(name: String, block: ServiceBlock)] = []
    for group in self.groups {
      func add(_ service: ServiceBlock, of task: JobTask?) {
        let parts = service.name.split { character in character == "$" || character == "}" }.map { part -> String in
          switch part {
          case "{NOMAD_JOB_NAME": return self.name
          case "{NOMAD_JOB_ID": return self.id
          case "{NOMAD_NAMESPACE": return self.namespace
          case "{NOMAD_GROUP_NAME": return group.name
          case "{NOMAD_TASK_NAME": return task?.name ?? ""
          default: return String(part)
          }
        }
        let byteCount = parts.reduce(0) { sum, part in sum + part.utf8.count }
        if byteCount <= ServiceRegistration.nameBytesMax { found.append((parts.joined().lowercased(), service)) }
      }
      for service in group.services { add(service, of: nil) }
      for task in group.tasks {
        for service in task.services { add(service, of: task) }
      }
    }
    return found
  }
}
