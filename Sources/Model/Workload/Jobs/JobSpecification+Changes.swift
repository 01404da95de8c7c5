import Base
import Wire

extension JobSpecification {
  /// How a group's allocations are updated to another job version.
  public enum Change: Sendable {
    /// The allocation keeps running and is updated in place.
    case inPlace
    /// A destructive update: the allocation is replaced.
    case replacement
  }

  /// The change needed to bring allocations of `group` from `old` to this version.
  public func change(of group: String, since old: JobSpecification) -> Change {
    guard let new = self.group(group), let previous = old.group(group), new.tasks.count == previous.tasks.count,
      isSame("Meta", .tree, since: old)
    else { return .replacement }
    let groups = (new: new.place, old: previous.place)
    let isSameGroup =
      isSame(Self.groupFields, .record, groups, old) && isSame("Meta", .tree, groups, old)
      && hasSameConnections(groups, old)
    guard isSameGroup else { return .replacement }
    for task in new.tasks {
      guard let former = previous.tasks.first(where: { $0.name == task.name }),
        isSame(task, former, since: old)
      else { return .replacement }
    }
    return .inPlace
  }

  private static let groupFields: [StaticString] = ["Consul", "EphemeralDisk", "Networks", "Volumes"]
  private static let taskFields: [StaticString] = [
    "Artifacts", "CSIPluginConfig", "Consul", "Driver", "Identities", "Identity", "Resources", "Secrets", "Templates",
    "User", "Vault", "VolumeMounts",
  ]

  private typealias Ranges = (new: Range<Int>, old: Range<Int>)

  private func isSame(_ task: JobTask, _ former: JobTask, since old: JobSpecification) -> Bool {
    let ranges = (new: task.place, old: former.place)
    return isSame(Self.taskFields, .record, ranges, old)
      && ["Config", "Env", "Meta"].allSatisfy { isSame($0, .tree, ranges, old) }
      && isSame("Disabled", of: "LogConfig", ranges, old) && isSame("RenderTemplates", of: "RestartPolicy", ranges, old)
  }

  /// Connect blocks count, their upstreams do not.
  private func hasSameConnections(_ ranges: Ranges, _ old: JobSpecification) -> Bool {
    // Connect is only passed through, so any difference counts.
    connections(ranges.new) == old.connections(ranges.old)
  }

  private func connections(_ group: Range<Int>) -> [[UInt8]] {
    var found: [[UInt8]] = []
    let map = fields.bytes.bytes(group)
    do throws(WireError) {
      guard let services = try EncodedComparison.find(in: map, where: { $0.equals("Services") }) else { return [] }
      var reader = MessagePackReader(map, at: services.lowerBound)
      for _ in 0..<(try reader.readArrayHeader()) {
        try reader.readFields { key, value throws(WireError) in
          guard key.equals("Connect") else { return _ = try value.skip() }
          if let connect = try value.readEncoded() { found.append(connect) }
        }
      }
    } catch {
      return found
    }
    return found
  }

  private func isSame(
    _ names: [StaticString], _ style: EncodedComparison.Style, _ ranges: Ranges, _ old: JobSpecification
  ) -> Bool {
    names.allSatisfy { isSame($0, style, ranges, old) }
  }

  private func isSame(
    _ name: StaticString, _ style: EncodedComparison.Style, _ ranges: Ranges, _ old: JobSpecification
  ) -> Bool {
    isSame(range(of: name, in: ranges.new), old.range(of: name, in: ranges.old), style, old)
  }

  /// A field of a part that may be absent.
  private func isSame(_ name: StaticString, of part: StaticString, _ ranges: Ranges, _ old: JobSpecification) -> Bool {
    let new = range(of: part, in: ranges.new).flatMap { range(of: name, in: $0) }
    let former = old.range(of: part, in: ranges.old).flatMap { old.range(of: name, in: $0) }
    return isSame(new, former, .record, old)
  }

  /// A field of the job itself.
  private func isSame(_ name: StaticString, _ style: EncodedComparison.Style, since old: JobSpecification) -> Bool {
    isSame(fields.range(of: name), old.fields.range(of: name), style, old)
  }

  private func isSame(
    _ new: Range<Int>?, _ former: Range<Int>?, _ style: EncodedComparison.Style, _ old: JobSpecification
  ) -> Bool {
    if new == nil, former == nil { return true }
    let absent = EncodedComparison.absent
    let value = new.map { fields.bytes.bytes($0).copy() } ?? absent
    let older = former.map { old.fields.bytes.bytes($0).copy() } ?? absent
    return EncodedComparison(style: style).areEqual(value.bytes, older.bytes)
  }

  /// The range, within the job's fields, of a field of the encoded map at `map`; nil if either is missing.
  private func range(of name: StaticString, in map: Range<Int>) -> Range<Int>? {
    let found = try? EncodedComparison.find(in: fields.bytes.bytes(map), where: { $0.equals(name) })
    return found.map { map.lowerBound + $0.lowerBound..<map.lowerBound + $0.upperBound }
  }
}

extension JobSpecification {
  /// Whether the specifications are equivalent. Registering an unchanged job creates no new version.
  public func isSame(as other: JobSpecification) -> Bool {
    if fields == other.fields { return true }
    var ours: [UInt8] = []
    var theirs: [UInt8] = []
    ours.packMapHeader(fields.count)
    ours += fields.bytes
    theirs.packMapHeader(other.fields.count)
    theirs += other.fields.bytes
    return EncodedComparison(style: .record).areEqual(ours.bytes, theirs.bytes)
  }
}
