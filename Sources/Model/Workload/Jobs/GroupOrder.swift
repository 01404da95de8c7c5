import Base
import Wire

/// The order in which a release changes the groups of a service job, and which of them may end
/// (docs/guide/releases.md). Both are read from the groups' `meta`.
public struct GroupOrder: Sendable {
  /// The state that a group's new version must reach.
  public enum Condition: String, CaseIterable, Sendable {
    /// One instance runs.
    case started
    /// All instances are healthy, and any canaries are promoted.
    case healthy
    /// All instances have ended with exit code 0.
    case completed
  }

  /// One entry of `nomadd_after`.
  public struct Dependency: Hashable, Sendable {
    public var group: String
    public var condition: Condition

    public init(group: String, condition: Condition) {
      self.group = group
      self.condition = condition
    }

    /// Parses `GROUP:CONDITION`, which spaces may surround; nil for any other text.
    public init?(_ text: some StringProtocol) {
      var entry = String(text).drop(while: \.isWhitespace)
      while entry.last?.isWhitespace == true { entry.removeLast() }
      guard let colon = entry.lastIndex(of: ":"),
        let condition = Condition(rawValue: String(entry[colon...].dropFirst()))
      else { return nil }
      self.init(group: String(entry[..<colon]), condition: condition)
    }

    /// `GROUP:CONDITION`
    public var text: String { "\(group):\(condition.rawValue)" }

    /// What follows "waits for" in a sentence, such as "db to be healthy".
    public var phrase: String {
      switch condition {
      case .started: "\(group) to start"
      case .healthy: "\(group) to be healthy"
      case .completed: "\(group) to complete"
      }
    }
  }

  /// The key whose value lists a group's dependencies, separated by commas.
  public static let afterKey = "nomadd_after"
  /// The key whose value `true` makes exit code 0 the end of a group.
  public static let endsKey = "nomadd_ends"
  /// The attribute of the clients that can run a group that ends.
  public static let attribute = NodeAttribute("nomadd.ends", "1")
  /// The limit on the dependencies of all groups together.
  public static let countMax = 512

  private var after: [String: [Dependency]] = [:]
  private var ending: Set<String> = []
  /// By step: the groups that wait for it to complete.
  private var dependants: [String: [String]] = [:]

  /// Reads the groups of a service job. Malformed entries, and those beyond `countMax`, are left out.
  public init(_ groups: [JobGroup]) {
    var room = Self.countMax
    for group in groups {
      if group[json: \.meta][Self.endsKey]?.string == "true" { ending.insert(group.name) }
      for entry in Self.entries(of: group).prefix(room) {
        guard let dependency = Dependency(entry) else { continue }
        room -= 1
        after[group.name, default: []].append(dependency)
        if dependency.condition == .completed { dependants[dependency.group, default: []].append(group.name) }
      }
    }
  }

  /// Whether no group waits or ends.
  public var isEmpty: Bool { after.isEmpty && ending.isEmpty }
  /// What the group waits for, in the order in which it is written.
  public func dependencies(of group: String) -> [Dependency] { after[group] ?? [] }
  /// Whether another group waits for this one to complete.
  public func isStep(_ group: String) -> Bool { dependants[group] != nil }
  /// Whether exit code 0 is the end of the group. That is so for every step.
  public func ends(_ group: String) -> Bool { ending.contains(group) || isStep(group) }

  /// The groups that wait for this one, directly or through others.
  public func allDependants(of group: String) -> Set<String> {
    var found: Set<String> = []
    var open = [group]
    while let next = open.popLast() {
      for (name, awaited) in after where awaited.contains(where: { $0.group == next }) && found.insert(name).inserted {
        open.append(name)
      }
    }
    return found.subtracting([group])
  }

  /// The groups whose change makes this one run again after its end: itself and, for a step, those that it stands
  /// between.
  public func triggers(of group: String) -> [String] {
    [group] + (dependants[group].map { $0 + dependencies(of: group).map(\.group) } ?? [])
  }

  /// The groups, each after those that it waits for. `cyclic` are those in a cycle or behind one.
  public func sorted(_ groups: [JobGroup]) -> (ordered: [JobGroup], cyclic: [JobGroup]) {
    guard !after.isEmpty else { return (groups, []) }
    var ordered: [JobGroup] = []
    var rest = groups.map { (name: $0.name, group: $0) }
    while true {
      let names = Set(rest.map(\.name))
      func isFree(_ name: String) -> Bool { !dependencies(of: name).contains { names.contains($0.group) } }
      let free = rest.filter { isFree($0.name) }
      if free.isEmpty { return (ordered, rest.map(\.group)) }
      ordered += free.map(\.group)
      rest.removeAll { isFree($0.name) }
    }
  }

  private static func entries(of group: JobGroup) -> [Substring] {
    group[json: \.meta][afterKey]?.string?.split(separator: ",", maxSplits: countMax) ?? []
  }
}

extension GroupOrder {
  /// One sentence, without a full stop, for each use of the keys that would not do what it says. The job must have its
  /// defaults.
  public static func problems(in job: JobDefinition) -> [String] {
    let groups = job.groups
    var found: [String] = []
    for key in [afterKey, endsKey] {
      if job[json: \.meta][key] != nil { found.append("meta: \(key) holds for one group; move it to the group's meta") }
      for group in groups where group.tasks.contains(where: { $0[json: \.meta][key] != nil }) {
        found.append("group \(group.name.quoted): \(key) holds for a whole group; move it to the group's meta")
      }
      if job.typeName != "service", let group = groups.first(where: { $0[json: \.meta][key] != nil }) {
        found.append("group \(group.name.quoted): \(key) works only in a job of type \"service\"; remove it")
      }
    }
    guard found.isEmpty else { return found }
    guard groups.reduce(0, { $0 + entries(of: $1).count }) <= countMax else {
      return ["a job can have at most \(countMax) entries in \(afterKey)"]
    }
    let names = Set(groups.map { $0.name })
    var involved: Set<String> = []
    for group in groups {
      var place: String { "group \(group.name.quoted)" }
      if let value = group[json: \.meta][endsKey]?.string, value != "true", value != "false" {
        found.append("\(place): \(endsKey) must be \"true\" or \"false\", not \(value.quoted)")
      }
      for entry in entries(of: group) {
        guard let dependency = Dependency(entry) else {
          found.append(
            "\(place): \(String(entry).quoted) in \(afterKey) must be GROUP:started, GROUP:healthy or GROUP:completed")
          continue
        }
        involved.formUnion([group.name, dependency.group])
        if names.contains(dependency.group) { continue }
        found.append("\(place): \(afterKey) names \(dependency.group.quoted), which is not a group of this job")
      }
    }
    for group in groups where involved.contains(group.name) && group.update?.maxParallel ?? 0 <= 0 {
      found.append("group \(group.name.quoted): \(afterKey) needs a deployment; set max_parallel to 1 or more")
    }
    if let cycle = GroupOrder(groups).cycle(among: groups) {
      found.append("\(afterKey) has a cycle: \(cycle.map(\.quoted).joined(separator: " waits for ")); remove an entry")
    }
    return found
  }

  /// The names along one cycle, with the first repeated at the end.
  private func cycle(among groups: [JobGroup]) -> [String]? {
    let cyclic = sorted(groups).cyclic.map { $0.name }
    var path: [String] = []
    var next = cyclic.first
    while let name = next {
      if let start = path.firstIndex(of: name) { return path[start...] + [name] }
      path.append(name)
      next = dependencies(of: name).map(\.group).first(where: cyclic.contains)
    }
    return nil
  }
}

extension Allocation {
  /// The description with which a client reports that a group that may end has done so by itself, with exit code 0.
  public static let doneDescription = "All tasks are done"

  /// Whether this allocation of a service job has ended well, as opposed to having been stopped.
  public var isDone: Bool { clientStatus == .complete && clientDescription == Self.doneDescription }
  /// Whether the group is a step in the version that the allocation runs.
  public var isStep: Bool { job?.specification.order.isStep(groupName) == true }
  /// Whether exit code 0 is the end of this allocation, although it belongs to a service job.
  public var mayEnd: Bool { job?.specification.order.ends(groupName) == true }

  /// Whether `version` asks for the same run of a group that ends, so that it needs no other. A rolling restart is no
  /// change. O(size of the groups that are compared).
  public func standsFor(_ version: Job) -> Bool {
    let order = version.specification.order
    guard let job, job.createIndex == version.createIndex, order.ends(groupName) else { return false }
    if job.version == version.version { return true }
    let isSubmitted = version.origin == nil && !version.isRestart
    return order.triggers(of: groupName).allSatisfy { name in
      // A revert may leave a database on its new image, on which the former migration must not run again.
      if !isSubmitted, order.dependencies(of: groupName).contains(where: { $0.group == name }),
        let older = job.specification.group(name), let newer = version.specification.group(name),
        newer.takesDataForward(from: older)
      {
        return true
      }
      guard let new = part(name, of: version), let old = part(name, of: job) else { return false }
      return !new.replaces(old)
    }
  }

  /// The job with only one group, and without the marks of restarts that do not name this allocation's group.
  private func part(_ name: String, of version: Job) -> JobDefinition? {
    guard var group = version.specification.group(name) else { return nil }
    if name != groupName { group.meta[JobDefinition.restartKey] = "" }
    var definition = version.specification.definition
    definition.groups = [group]
    definition.setRestartMark(nil, in: \.meta)
    return definition
  }
}

extension [Allocation] {
  /// For each name, the newest allocation that is done and stands for `version`, in the order of their IDs.
  public func standing(for version: Job) -> [Allocation] {
    let named = filter { $0.isDone && $0.standsFor(version) }.map { ($0.name, $0) }
    let newest = Dictionary(named) { ($0.createIndex, $0.id) < ($1.createIndex, $1.id) ? $1 : $0 }
    return newest.values.sorted { $0.id < $1.id }
  }
}
