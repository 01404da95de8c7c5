import Base
import Workload

/// A job as a random combination of features. What cannot change in the life of a job is drawn once; all else for each
/// version.
struct JobShape {
  let key: JobKey
  let type: JobType
  let isPeriodic: Bool
  let isParameterized: Bool

  init(number: Int, _ random: inout RandomSource) {
    let types = [JobType.service, .service, .batch, .batch, .system, .sysbatch]
    type = types[random.below(types.count)]
    key = JobKey(id: "\(type)-\(number)")
    isPeriodic = type.runsToCompletion && random.chance(0.35)
    isParameterized = type.runsToCompletion && random.chance(0.35)
  }

  /// The body of a registration. Half of all versions can be applied in place.
  func version(_ revision: Int, _ random: inout RandomSource) -> String {
    var job = [#""ID": "\#(key.id)""#, #""Type": "\#(type)""#]
    if isPeriodic {
      job.append(
        #""Periodic": {"Spec": "*/15 * * * * * *", "SpecType": "cron", "ProhibitOverlap": \#(random.chance(0.5))}"#)
    }
    if isParameterized { job.append(#""ParameterizedJob": {}"#) }
    // The servers own this field.
    if random.chance(0.05) { job.append(#""Version": \#(Int64.max)"#) }
    if random.chance(0.5) { job.append(#""Meta": {"revision": "\#(revision)"}"#) }
    var same = RandomSource(seed: UInt64(key.id.utf8.last ?? 0))
    let tasks = random.chance(0.5) ? tasks(&same) : tasks(&random)
    job.append(#""TaskGroups": [{\#((group(&random) + [#""Tasks": [\#(tasks)]"#]).joined(separator: ", "))}]"#)
    return #"{"Job": {\#(job.joined(separator: ", "))}}"#
  }

  private func group(_ random: inout RandomSource) -> [String] {
    var group = [#""Name": "g""#, #""Count": \#(type.runsEverywhere ? 1 : random.below(4))"#]
    group.append(
      """
      "RestartPolicy": {"Attempts": \(random.below(3)), "Delay": \(Self.seconds(random.below(3))),
        "Interval": \(Self.seconds(10)), "Mode": "\(random.chance(0.7) ? "fail" : "delay")"}
      """)
    if !type.runsEverywhere { group.append(Self.rescheduling) }
    if !type.runsToCompletion, random.chance(0.7) {
      let canaries = random.chance(0.4) ? (type == .system ? 50 : 1) : 0
      group.append(
        """
        "Update": {"MaxParallel": \(random.below(3)), "Canary": \(canaries),
          "AutoPromote": \(canaries > 0 && random.chance(0.5)), "AutoRevert": \(random.chance(0.4)),
          "MinHealthyTime": \(Self.seconds(1)), "HealthyDeadline": \(Self.seconds(10)),
          "ProgressDeadline": \(Self.seconds(25))}
        """)
    }
    if random.chance(0.4) {
      let strategies = ["best_score", "keep_original", "keep_replacement", "longest_running"]
      let limit = random.chance(0.8) || type.runsEverywhere ? "LostAfter" : "StopOnClientAfter"
      group.append(
        """
        "Disconnect": {"\(limit)": \(Self.seconds(5 + random.below(60))), "Replace": \(random.chance(0.7)),
          "Reconcile": "\(strategies[random.below(strategies.count)])"}
        """)
    }
    if random.chance(0.3) { group.append(#""ShutdownDelay": \#(Self.seconds(1 + random.below(3)))"#) }
    if random.chance(0.5) { group.append(#""Services": [{"Name": "\#(key.id)", "Provider": "nomad"}]"#) }
    return group
  }

  private func tasks(_ random: inout RandomSource) -> String {
    var tasks = [
      Self.task(type.runsToCompletion ? .batch : .main, #""ShutdownDelay": \#(Self.seconds(random.below(2)))"#)
    ]
    for role in [TaskRole.prestart, .sidecar, .poststart, .poststop] where random.chance(0.25) {
      let hook = role == .sidecar ? TaskRole.prestart : role
      tasks.append(Self.task(role, #""Lifecycle": {"Hook": "\#(hook)", "Sidecar": \#(role == .sidecar)}"#))
    }
    return tasks.joined(separator: ", ")
  }

  // MARK: Parts of other jobs too

  /// Whatever fails is replaced five seconds later.
  static let rescheduling =
    #""ReschedulePolicy": {"Unlimited": true, "Attempts": 0, "Delay": \#(seconds(5)), "DelayFunction": "constant"}"#

  static func task(_ role: TaskRole, _ more: String = #""Meta": null"#) -> String {
    """
    {"Name": "\(role)", "Driver": "raw_exec", "Config": {"command": "x"}, "KillTimeout": \(seconds(2)),
      "Resources": {"CPU": 1, "MemoryMB": 10}, \(more)}
    """
  }

  /// A duration as JSON has it.
  static func seconds(_ count: Int) -> Int64 { Interval.seconds(Int64(count)).nanoseconds }
}
