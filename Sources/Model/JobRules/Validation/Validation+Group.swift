import Base
import JSON
import JobSchema

extension Validation {
  func errors(inGroup group: JobGroup) -> ErrorList {
    var list = ErrorList()
    let name = group.name
    list.add("Missing task group name", if: name.isEmpty)
    list.add("Task group name contains null character", if: name.utf8.contains(0))
    list.add("Task group count can't be negative", if: group[exact: \.count] < 0)
    let tasks = group.tasks
    list.add("Missing tasks for task group", if: tasks.isEmpty)
    if let duration = group.maxRunDuration {
      list.add("Job type \(type.quoted) does not allow max_run_duration", if: !isBatch)
      list.add("MaxRunDuration must be greater than zero", if: duration <= .zero)
    }
    list.add(placement(group.constraints, group.affinities, group.spreads).texts)
    if let restart = group.restartPolicy { list.add(Self.errors(inRestart: restart).texts) }
    list.add(errors(inReschedule: group.reschedulePolicy).texts)
    let disk = group.disk[exact: \.megabytes]
    list.add("minimum DiskMB value is 10; got \(disk)", if: disk < 10)
    list.add(errors(inUpdate: group.update).texts)
    list.add(errors(inMigrate: group.migrate).texts)
    list.add(errors(inDisconnect: group.disconnectBlock).texts)
    list.add("Task group network validation failed", Self.errors(inNetworksOf: group))
    list.add(Self.nameAndLeaderErrors(of: tasks).texts)
    for volume in group.volumes {
      let hasCanaries = group.update?[exact: \.canary] ?? 0 > 0
      list.add(
        "Task group volume validation for \(volume.name) failed",
        Self.errors(inVolume: volume.value, count: group.count, hasCanaries: hasCanaries))
    }
    list.add("Task group service validation failed", errors(inServicesOf: group))
    list.add("Task group service check validation failed", Self.errors(inScriptChecksOf: group))
    if let scaling = group.scaling {
      list.add(
        "Task group scaling policy validation failed", Self.errors(inScaling: scaling, count: group[exact: \.count]))
    }
    for task in tasks {
      list.add("Task \(task.name) validation failed", errors(inTask: task, of: group, disk: disk))
    }
    return list
  }

  private static func nameAndLeaderErrors(of tasks: [JobTask]) -> ErrorList {
    var list = ErrorList()
    var numbers: [String: Int] = [:]
    for (index, task) in tasks.enumerated() {
      let name = task.name
      if name.isEmpty {
        list.add("Task \(index + 1) missing name")
      } else if let earlier = numbers[name] {
        list.add("Task \(index + 1) redefines '\(name)' from task \(earlier)")
      } else {
        numbers[name] = index + 1
      }
    }
    list.add("Only one task may be marked as leader", if: tasks.count { $0.isLeader } > 1)
    return list
  }

  private static func errors(inRestart policy: RestartPolicy) -> ErrorList {
    var list = ErrorList()
    let mode = policy.mode
    guard ["fail", "delay"].contains(mode) else { return ErrorList(["Unsupported restart mode: \(mode.quoted)"]) }
    let attempts = policy[exact: \.attempts]
    guard attempts != 0 else {
      list.add("Restart policy \"delay\" with 0 attempts is ambiguous", if: mode == "delay")
      return list
    }
    let interval = policy.interval
    let delay = policy.delay
    list.add("Interval can not be less than 5s (got \(GoDuration.text(interval)))", if: interval < .seconds(5))
    list.add(
      "Nomad can't restart the TaskGroup \(attempts) times in an interval of \(GoDuration.text(interval)) "
        + "with a delay of \(GoDuration.text(delay))", if: delay * Int(attempts) > interval)
    return list
  }

  private func errors(inUpdate update: UpdateStrategy?) -> ErrorList {
    guard let update else { return ErrorList() }
    if isBatch { return ErrorList(["Job type \(type.quoted) does not allow update block"]) }
    var list = ErrorList()
    let check = update.healthCheck
    list.add(
      "Invalid health check given: \(check.quoted)", if: !["checks", "task_states", "manual"].contains(check))
    let parallel = update[exact: \.maxParallel]
    list.add("Max parallel can not be less than zero: \(parallel) < 0", if: parallel < 0)
    let canaries = update[exact: \.canary]
    list.add("Canary count can not be less than zero: \(canaries) < 0", if: canaries < 0)
    list.add(
      "Auto Promote requires a Canary count greater than zero", if: canaries == 0 && update.autoPromote)
    let healthy = update.healthyDeadline
    let least = update.minHealthyTime
    let progress = update.progressDeadline
    let stagger = update.stagger
    func text(_ interval: Interval) -> String { GoDuration.text(interval) }
    list.add("min_healthy_time is negative (\(text(least))); must be 0s or more", if: least < .zero)
    list.add("Healthy deadline must be greater than zero: \(text(healthy))", if: healthy <= .zero)
    list.add("progress_deadline is negative (\(text(progress))); must be 0s or more", if: progress < .zero)
    list.add(
      "Minimum healthy time must be less than healthy deadline: \(text(least)) > \(text(healthy))",
      if: least >= healthy)
    list.add(
      "Healthy deadline must be less than progress deadline: \(text(healthy)) > \(text(progress))",
      if: progress != .zero && healthy >= progress)
    list.add("Stagger must be greater than zero: \(text(stagger))", if: stagger <= .zero)
    return list
  }

  private func errors(inMigrate migrate: MigrateStrategy?) -> ErrorList {
    guard let migrate else { return ErrorList() }
    if isBatch || runsOnEveryNode { return ErrorList(["Job type \(type.quoted) does not allow migrate block"]) }
    var list = ErrorList()
    let parallel = migrate[exact: \.maxParallel]
    list.add("MaxParallel must be >= 0 but found \(parallel)", if: parallel < 0)
    let check = migrate.healthCheck
    if check.isEmpty {
      list.add("Missing HealthCheck")
    } else if !["checks", "task_states"].contains(check) {
      list.add("Invalid HealthCheck: \(check.quoted)")
    }
    list.add(
      "MinHealthyTime must be less than HealthyDeadline",
      if: migrate.minHealthyTime > migrate.healthyDeadline)
    return list
  }

  private func errors(inDisconnect disconnect: DisconnectStrategy?) -> ErrorList {
    guard let disconnect else { return ErrorList() }
    var list = ErrorList()
    let lost = disconnect.lostAfter
    let stop = disconnect.stopOnClientAfter ?? .zero
    list.add("Disconnect cannot be configured with both lost_after and stop_after", if: lost > .zero && stop > .zero)
    list.add("lost_after cannot be a negative duration", if: lost < .zero)
    list.add("stop_after cannot be a negative duration", if: stop < .zero)
    list.add(
      "stop_after can only be used with service or batch job types",
      if: disconnect.has(\.stopOnClientAfter) && runsOnEveryNode)
    let reconcile = disconnect[json: \.reconcile].string ?? ""
    list.add(
      "reconcile option is invalid: \(reconcile)",
      if: DisconnectFields.Reconcile(rawValue: reconcile) == nil)
    return list
  }

  private static func errors(inNetworksOf group: JobGroup) -> ErrorList {
    var list = ErrorList()
    var labels: Set<String> = []
    var staticPortOwners: [String: String] = [:]
    for network in group.networks {
      let mode = network.mode
      let isHost = ["", "host"].contains(mode)
      for port in network.ports {
        let label = port.label
        let value = port[exact: \.value]
        list.add("Port label \(label) already in use by taskgroup network", if: !labels.insert(label).inserted)
        if (1...65_535).contains(value), !port.ignoresCollision {
          let key = "\(value) \(port.hostNetwork)"
          if let other = staticPortOwners[key] {
            list.add("Static port \(value) already reserved by \(other)")
          } else {
            staticPortOwners[key] = "taskgroup network:\(label)"
          }
        }
        list.add(rangeErrors(ofPort: label, value: value, target: port[exact: \.to]).texts)
        list.add(
          "Port \(label.quoted) collision may not be ignored on non-host network mode \(mode.quoted)",
          if: port.ignoresCollision && !isHost)
      }
    }
    for port in group.tasks.flatMap({ $0.resources.networks }).flatMap({ $0.ports }) {
      list.add(rangeErrors(ofPort: port.label, value: port[exact: \.value], target: port[exact: \.to]).texts)
    }
    return list
  }

  /// Zero means that a number is not set, and a `target` of -1 means the same port as on the host.
  private static func rangeErrors(ofPort label: String, value: Int64, target: Int64) -> ErrorList {
    var list = ErrorList()
    list.add("Port \(label) (\(value)) cannot be negative", if: value < 0)
    list.add("Port \(label) (\(value)) cannot be greater than 65535", if: value > 65_535)
    list.add("Port \(label.quoted) cannot be mapped to negative value \(target)", if: target < -1)
    list.add("Port \(label.quoted) cannot be mapped to a port (\(target)) greater than 65535", if: target > 65_535)
    return list
  }

  private static func errors(inVolume volume: VolumeRequest, count: Int, hasCanaries: Bool) -> ErrorList {
    var list = ErrorList()
    list.add("volume has an empty source", if: volume.source.isEmpty)
    let isPerAlloc = volume.isPerAllocation
    list.add("volume cannot be per_alloc when canaries are in use", if: isPerAlloc && hasCanaries)
    list.add("volume cannot be per_alloc and sticky at the same time", if: isPerAlloc && volume.isSticky)
    if volume.type == "host" {
      list.add("host volumes cannot have mount options", if: volume.has(\.mountOptions))
      let mode = volume.accessMode
      list.add("\(mode) volumes must be read-only", if: mode == "single-node-reader-only" && !volume.isReadOnly)
      let known = ["reader-only", "writer", "single-writer", "multi-writer"].contains { mode == "single-node-" + $0 }
      list.add("host volumes cannot be mounted with \(mode) access mode", if: !mode.isEmpty && !known)
    } else {
      list.add("CSI volumes must have an attachment mode", if: volume.attachmentMode.isEmpty)
      list.add("CSI volumes must have an access mode", if: volume.accessMode.isEmpty)
      list.add(
        "volume with single-node-writer access mode allows only one reader or writer",
        if: volume.accessMode == "single-node-writer" && count > 1 && !isPerAlloc && !volume.isReadOnly)
    }
    return list
  }

  private static func errors(inScaling scaling: ScalingBlock, count: Int64) -> ErrorList {
    let largest = scaling.most
    guard largest >= 0 else {
      return ErrorList(["Scaling policy invalid: maximum count must be specified and non-negative"])
    }
    var list = ErrorList()
    list.add(
      "Scaling policy invalid: maximum count must not be less than minimum count", if: largest < scaling.least)
    list.add(
      "Scaling policy invalid: task group count must not be greater than maximum count in scaling policy",
      if: count > largest)
    return list
  }
}
