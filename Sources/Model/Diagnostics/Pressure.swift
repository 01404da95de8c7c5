import Base

/// The resources that are nearly exhausted on a node. The client advertises them in a node attribute, which changes
/// only when a level or a coarse share does.
public struct Pressure: Hashable, Sendable {
  /// A resource that can run out.
  public enum Resource: String, CaseIterable, Sendable {
    /// The space and inodes of the file system that holds the allocations' directories.
    case disk, inodes
    case memory
    /// The space or the inodes of the fullest host volume.
    case volume
    /// The space or the inodes of the file system that holds Docker's images and containers.
    case engine
    /// Counts as full while the file system of the allocations is read-only.
    case writes
  }

  /// How much of a resource is in use.
  enum Level: String, Sendable {
    case high, full

    /// In percent. A level is left only `margin` below its threshold, so that fluctuating usage does not cause repeated
    /// writes.
    var threshold: Double { self == .high ? 90 : 99 }
    static let margin = 2.0
  }

  private(set) var levels: [Resource: Level] = [:]
  /// The volume that has led to the level of `volume`.
  private var volumeName = ""
  /// A host volume to which a job wants to write, and whose file system is read-only.
  public var readOnlyVolume: String?
  /// Phrases for what takes most of the disk of the allocations or of Docker.
  public var diskUsers: [String] = []
  /// Whether the previous sample was high. Memory use fluctuates, so it is reported after two high samples in a row.
  private var wasMemoryHigh = false

  /// The node attribute, with a value such as `disk=full,memory=high`. It is absent while nothing is nearly full.
  public static let attribute = "unique.nomadd.pressure"

  /// Nothing is nearly full.
  public init() {}

  /// Parses the attribute's value, ignoring unknown parts such as those of a later version.
  init(_ text: String) {
    for pair in text.split(separator: ",").prefix(16).map({ $0.split(separator: "=").map(String.init) }) {
      if pair.count == 2, pair[0] == "name" { volumeName = pair[1].asClause }
      if pair.count == 2, pair[0] == "read-only" { readOnlyVolume = pair[1].asClause }
      if pair.count == 2, pair[0] == "user" { diskUsers.append(pair[1].asClause) }
      if pair.count == 2, let resource = Resource(rawValue: pair[0]) { levels[resource] = Level(rawValue: pair[1]) }
    }
  }

  /// The attribute's value; empty if nothing is nearly full.
  public var text: String {
    var pairs = Resource.allCases.compactMap { resource in
      levels[resource].map { "\(resource.rawValue)=\($0.rawValue)" }
    }
    if levels[.volume] != nil { pairs.append("name=" + volumeName) }
    if let readOnlyVolume { pairs.append("read-only=" + readOnlyVolume) }
    if levels[.disk] != nil || levels[.engine] != nil {
      pairs += diskUsers.map { "user=" + $0.prefix(200).filter { $0 != "," && $0 != "=" } }
    }
    return pairs.joined(separator: ",")
  }

  /// Records how much of each host volume is in use, in percent.
  public mutating func recordUsage(volumes: [(name: String, percent: Double)]) {
    let fullest = volumes.max { $0.percent < $1.percent }
    recordUsage(.volume, percent: fullest?.percent ?? 0)
    // Name the first volume at this level, not the fullest. Volumes on one file system could otherwise alternate in the
    // attribute, and each change is a Raft write.
    guard let level = levels[.volume] else { return }
    volumeName = volumes.first { $0.percent >= level.threshold - Level.margin }?.name ?? ""
  }

  /// Records how much of a resource is in use.
  public mutating func recordUsage(_ resource: Resource, percent: Double) {
    let before = levels[resource]
    var level: Level?
    if percent >= Level.high.threshold - (before == nil ? 0 : Level.margin) { level = .high }
    if percent >= Level.full.threshold - (before == .full ? Level.margin : 0) { level = .full }
    if resource == .memory {
      let isConfirmed = wasMemoryHigh
      wasMemoryHigh = level != nil
      level = isConfirmed && level != nil ? .high : nil
    }
    levels[resource] = level
  }

  /// At most one diagnostic for disks and one for memory. The caller sets their `nodeID`.
  func diagnostics(on name: String) -> [Diagnostic] {
    var found: [Diagnostic] = []
    func addReadOnly(_ subject: String, effect: String) {
      var diagnostic = Diagnostic(.diskFull, .error, name, "\(subject) is read-only.")
      diagnostic.cause = "\(effect) The kernel does this to a file system that has errors."
      diagnostic.remedy = "Read the kernel's log on that host, repair the file system, and mount it writable again."
      found.append(diagnostic)
    }
    func addFull(_ resource: Resource, _ subject: String, remedy: String, cause: (_ share: String) -> String) {
      guard let level = levels[resource] else { return }
      let summary = "\(subject) is \(level == .full ? "full" : "nearly full")."
      var diagnostic = Diagnostic(.diskFull, level == .full ? .error : .warning, name, summary)
      diagnostic.cause = cause("\(Int(level.threshold)) % or more")
      if [.disk, .engine].contains(resource), !diskUsers.isEmpty {
        diagnostic.cause += " The largest: \(diskUsers.joined(separator: ", "))."
      }
      diagnostic.remedy = remedy
      found.append(diagnostic)
    }
    if levels[.writes] != nil { addReadOnly("The host's disk", effect: "Tasks can neither write nor start.") }
    if let readOnlyVolume { addReadOnly("The volume \(readOnlyVolume)", effect: "Tasks cannot write to it.") }
    let lacksInodes = levels[.disk] == nil || (levels[.disk] == .high && levels[.inodes] == .full)
    let diskRemedy =
      "Delete files or unused images there, or enlarge the disk. 'nomad system gc' removes the directories of "
      + "instances that have ended."
    addFull(lacksInodes ? .inodes : .disk, "The host's disk", remedy: diskRemedy) {
      "The file system with its instances has used \($0) of its \(lacksInodes ? "inodes" : "space"). "
        + "On a full disk tasks can neither write nor start."
    }
    let volumeRemedy = "Delete files there, or enlarge that file system. 'nomad volume grow' raises a capacity."
    addFull(.volume, "The volume \(volumeName)", remedy: volumeRemedy) {
      "Its file system has used \($0) of its space or its inodes."
    }
    let imageRemedy =
      "Delete unused images and the build cache, with 'docker image prune -a' and 'docker builder prune -a', or "
      + "enlarge that file system."
    addFull(.engine, "Docker's disk", remedy: imageRemedy) {
      "Its data root has used \($0) of its space or its inodes."
    }
    // These are often the same file system, so only the first of the most severe diagnostics is kept.
    if let mostSevere = found.min(by: { $0.severity.rank < $1.severity.rank }) { found = [mostSevere] }
    if levels[.memory] != nil {
      var diagnostic = Diagnostic(.memoryFull, .warning, name, "The host's memory is nearly full.")
      diagnostic.cause = "90 % or more is in use. When it runs out, the kernel kills processes."
      diagnostic.remedy =
        "Move jobs to other hosts or add memory. If programs outside the cluster use it, set client.reserved.memory."
      found.append(diagnostic)
    }
    return found
  }
}
