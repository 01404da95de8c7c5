import Base
import JSON

extension Admission {
  /// Validates a job that `canonicalize` has prepared. All rules run; nothing stops at the first error.
  public func verdict(on job: JSONObject, in context: ValidationContext) -> ValidationResult {
    let validation = Validation(settings: settings, context: context, type: job.text("Type"))
    return ValidationResult(errors: validation.errors(in: job).texts, warnings: validation.warnings(about: job))
  }
}

/// The job validation rules. Messages match Nomad's, since users search for them; where none was recorded, the wording
/// is ours.
struct Validation {
  let settings: AdmissionSettings
  let context: ValidationContext
  let type: String

  var isService: Bool { type == "service" }
  var isBatch: Bool { type == "batch" || type == "sysbatch" }
  var runsOnEveryNode: Bool { type == "system" || type == "sysbatch" }

  func errors(in job: JSONObject) -> ErrorList {
    var list = ErrorList()
    list.add(Self.name(job.text("ID"), called: "job ID", "Job ID", rejectsSpaces: true))
    list.add(Self.name(job.text("Name"), called: "job name", "Job Name"))
    if type.isEmpty {
      list.add("Missing job type")
    } else if !isService, !isBatch, !runsOnEveryNode {
      list.add("Invalid job type: \(type.quoted)")
    }
    let datacenters = job.texts("Datacenters")
    list.add("Missing job datacenters", if: datacenters.isEmpty)
    list.add("Job datacenter must be non-empty string", if: datacenters.contains(""))
    let groups = job.objects("TaskGroups")
    list.add("Missing job task groups", if: groups.isEmpty)
    // Every list of jobs repeats them.
    list.add(
      "Job datacenters are limited to 65536 bytes in total", if: datacenters.reduce(0) { $0 + $1.utf8.count } > 65_536)
    list.add(placement(of: job).texts)
    list.add(names(of: groups).texts)
    for group in groups { list.add("Task group \(group.text("Name")) validation failed", errors(inGroup: group)) }
    list.add(launching(of: job).texts)
    let description = job.object("UI")?.text("Description").count ?? 0
    list.add("UI description must be under 1000 characters, currently \(description)", if: description > 1_000)
    list.add(contextErrors(in: job).texts)
    return list
  }

  private static func name(
    _ name: String, called missing: String, _ subject: String, rejectsSpaces: Bool = false
  ) -> [String] {
    if name.isEmpty { return ["Missing \(missing)"] }
    if rejectsSpaces, name.utf8.contains(0x20) { return ["\(subject) contains a space"] }
    return name.utf8.contains(0) ? ["\(subject) contains a null character"] : []
  }

  /// Constraints, affinities and spreads of a job or a group.
  func placement(of owner: JSONObject) -> ErrorList {
    var list = ErrorList()
    for (number, constraint) in owner.objects("Constraints").enumerated() {
      list.add("Constraint \(number + 1) validation failed", errors(inConstraint: constraint))
    }
    let affinities = owner.objects("Affinities")
    let spreads = owner.objects("Spreads")
    if type == "system" {
      list.add("System jobs may not have an affinity block", if: !affinities.isEmpty)
      list.add("System jobs may not have a spread block", if: !spreads.isEmpty)
      return list
    }
    for (number, affinity) in affinities.enumerated() {
      list.add("Affinity \(number + 1) validation failed", errors(inAffinity: affinity))
    }
    for (number, spread) in spreads.enumerated() {
      list.add("Spread \(number + 1) validation failed", Self.errors(inSpread: spread))
    }
    return list
  }

  /// Checks that span groups, and group counts.
  private func names(of groups: [JSONObject]) -> ErrorList {
    var list = ErrorList()
    var numbers: [String: Int] = [:]
    for (index, group) in groups.enumerated() {
      let name = group.text("Name")
      let number = index + 1
      if name.isEmpty {
        list.add("Job task group \(number) missing name")
      } else if let earlier = numbers[name] {
        list.add("Job task group \(number) redefines '\(name)' from group \(earlier)")
      } else {
        numbers[name] = number
      }
      let count = group.integer("Count")
      list.add(
        "Job task group \(name) has count \(count). Count cannot exceed 1 with system scheduler",
        if: runsOnEveryNode && count > 1)
      list.add("ShutdownDelay must be a positive value", if: group.integer("ShutdownDelay") < 0)
    }
    return list
  }

  private func launching(of job: JSONObject) -> ErrorList {
    var list = ErrorList()
    if let periodic = job.object("Periodic") {
      list.add("Periodic can only be used with \"batch\" or \"sysbatch\" scheduler", if: !isBatch)
      list.nest(ErrorList(PeriodicSchedule.errors(in: periodic, zones: context.zones)))
    }
    if let parameterized = job.object("ParameterizedJob") {
      list.add("Parameterized job can only be used with \"batch\" or \"sysbatch\" scheduler", if: !isBatch)
      var errors = ErrorList()
      let payload = parameterized.text("Payload")
      errors.add(
        "Unknown payload requirement: \(payload.quoted)",
        if: !["optional", "required", "forbidden"].contains(payload))
      let required = Set(parameterized.texts("MetaRequired"))
      let both = parameterized.texts("MetaOptional").filter(required.contains).sorted()
      errors.add(
        "Required and optional meta keys should be disjoint. Following keys exist in both: "
          + "[\(both.joined(separator: " "))]", if: !both.isEmpty)
      list.nest(errors)
    }
    list.add("job can't be submitted with a payload, only dispatched", if: !job.text("Payload").isEmpty)
    return list
  }

  /// Checks that depend on the configuration, the state or an Enterprise licence.
  private func contextErrors(in job: JSONObject) -> ErrorList {
    var list = ErrorList()
    let id = job.text("ID").quoted
    let groups = job.objects("TaskGroups")
    let tasks = groups.flatMap(Admission.tasks)
    list.add(groups.flatMap(Self.connectErrors))
    list.add(
      "job priority must be between [1, \(settings.priorityMax)]",
      if: !(1...max(1, settings.priorityMax)).contains(job.integer("Priority")))
    let namespace = job.text("Namespace")
    list.add(
      "job \(id) is in nonexistent namespace \(namespace.quoted)", if: !context.hasNamespace(namespace))
    let pool = job.text("NodePool")
    list.add("job \(id) is in nonexistent node pool \(pool.quoted)", if: !context.hasNodePool(pool))
    list.add(Admission(settings: settings).exceededLimits(of: job))
    if !settings.isVaultEnabled {
      let clusters = Set(tasks.compactMap { $0.object("Vault")?.text("Cluster") }).sorted()
      for cluster in clusters { list.add("Vault \(cluster.quoted) not enabled but used in the job") }
    }
    list.add("Multiregion jobs are unlicensed.", if: job.has("Multiregion"))
    list.add("task schedules requires Nomad Enterprise", if: tasks.contains { $0.has("Schedule") })
    list.add(
      "numa scheduling requires Nomad Enterprise",
      if: tasks.contains { !["", "none"].contains($0.object("Resources")?.object("NUMA")?.text("Affinity") ?? "") })
    let services = (groups + tasks).flatMap { $0.objects("Services") }
    list.add(
      "non-default Consul cluster requires Nomad Enterprise",
      if: services.contains { $0.text("Provider") == "consul" && $0.text("Cluster") != "default" })
    return list
  }
}
