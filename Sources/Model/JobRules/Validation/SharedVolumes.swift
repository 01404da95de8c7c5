import Base
import JobSchema

/// Finds where several instances of a service can write to one host volume. The default access mode allows that, and a
/// database's lock file does not keep out a second container, in which the process has the same PID.
enum SharedVolumes {
  private static let warningsMax = 8

  /// One for each such group.
  static func risks(in job: JobDefinition) -> [JobRisk] {
    guard job.typeName == "service", !job.constraints.contains(where: isDistinctHosts) else { return [] }
    var risks: [JobRisk] = []
    for group in job.groups where risks.count < warningsMax {
      let count = group[exact: \.count]
      let canaries = group.update?[exact: \.canary] ?? 0
      guard count > 1 || canaries > 0, let volume = group.volumes.values.first(where: isUnguarded) else { continue }
      let hasStaticPort = group.networks.contains { !$0.reservedPorts.isEmpty }
      if hasStaticPort || group.constraints.contains(where: isDistinctHosts) { continue }
      let writers = count > 1 ? "several instances" : "a canary and the old instance"
      let text =
        "in group \(group.name.quoted), \(writers) can write to the volume \(volume.source.quoted) at once, which "
        + "corrupts a database; run one instance without canaries, or use per_alloc, or declare the sharing with "
        + "the access_mode single-node-multi-writer"
      risks.append(JobRisk(.secondWriter, of: "\(group.name):\(volume.source)", text))
    }
    return risks
  }

  private static func isDistinctHosts(_ constraint: Constraint) -> Bool {
    constraint.operand == "distinct_hosts" && constraint.right != "false"
  }

  private static func isUnguarded(_ volume: VolumeRequest) -> Bool {
    guard volume.type == "host", !volume.isReadOnly, !volume.isPerAllocation else { return false }
    return ["", "single-node-writer"].contains(volume.accessMode)
  }
}
