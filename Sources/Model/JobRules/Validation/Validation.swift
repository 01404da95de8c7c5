import Base
import JobSchema

extension Admission {
  /// Validates a job that `canonicalize` has prepared. All rules run; nothing stops at the first error.
  public func validationResult(on job: JobDefinition, in context: ValidationContext) -> ValidationResult {
    let validation = Validation(settings: settings, context: context, type: job.typeName)
    return ValidationResult(errors: validation.errors(in: job).texts, warnings: validation.warnings(about: job))
  }

  /// The errors in a constraint that is not part of a job, as one string; nil if it is valid.
  public func error(in constraint: Constraint, _ context: ValidationContext) -> String? {
    let errors = Validation(settings: settings, context: context, type: "").errors(inConstraint: constraint)
    return errors.isEmpty ? nil : errors.text
  }
}

/// The job validation rules. Messages match those recorded from Nomad (Tests/Model/JobRules/Corpus/validation.jsonl),
/// since users search for them; where none was recorded, the wording is ours.
struct Validation {
  let settings: AdmissionSettings
  let context: ValidationContext
  let type: String

  var isService: Bool { type == "service" }
  var isBatch: Bool { type == "batch" || type == "sysbatch" }
  var runsOnEveryNode: Bool { type == "system" || type == "sysbatch" }

  func errors(in job: JobDefinition) -> ErrorList {
    var list = ErrorList()
    list.add(Self.name(job.id, called: "job ID", "Job ID", rejectsSpaces: true))
    list.add(Self.name(job.name, called: "job name", "Job Name"))
    if type.isEmpty {
      list.add("Missing job type")
    } else if !isService, !isBatch, !runsOnEveryNode {
      list.add("Invalid job type: \(type.quoted)")
    }
    let datacenters = job.datacenters
    list.add("Missing job datacenters", if: datacenters.isEmpty)
    list.add("Job datacenter must be non-empty string", if: datacenters.contains(""))
    let groups = job.groups
    list.add("Missing job task groups", if: groups.isEmpty)
    // The size is limited because every job list includes the datacenters.
    list.add(
      "Job datacenters are limited to 65536 bytes in total", if: datacenters.reduce(0) { $0 + $1.utf8.count } > 65_536)
    list.add(placement(job.constraints, job.affinities, job.spreads).texts)
    list.add(groupListErrors(of: groups).texts)
    for group in groups { list.add("Task group \(group.name) validation failed", errors(inGroup: group)) }
    list.add(periodicAndDispatchErrors(of: job).texts)
    let description = job.userInterface?.description.count ?? 0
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
  func placement(_ constraints: [Constraint], _ affinities: [Affinity], _ spreads: [Spread]) -> ErrorList {
    var list = ErrorList()
    for (number, constraint) in constraints.enumerated() {
      list.add("Constraint \(number + 1) validation failed", errors(inConstraint: constraint))
    }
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
  private func groupListErrors(of groups: [JobGroup]) -> ErrorList {
    var list = ErrorList()
    var numbers: [String: Int] = [:]
    for (index, group) in groups.enumerated() {
      let name = group.name
      let number = index + 1
      if name.isEmpty {
        list.add("Job task group \(number) missing name")
      } else if let earlier = numbers[name] {
        list.add("Job task group \(number) redefines '\(name)' from group \(earlier)")
      } else {
        numbers[name] = number
      }
      let count = group[exact: \.count]
      list.add(
        "Job task group \(name) has count \(count). Count cannot exceed 1 with system scheduler",
        if: runsOnEveryNode && count > 1)
      list.add("ShutdownDelay must be a positive value", if: group.shutdownDelay ?? .zero < .zero)
    }
    return list
  }

  private func periodicAndDispatchErrors(of job: JobDefinition) -> ErrorList {
    var list = ErrorList()
    if let periodic = job.periodic {
      list.add("Periodic can only be used with \"batch\" or \"sysbatch\" scheduler", if: !isBatch)
      list.nest(ErrorList(PeriodicSchedule.errors(in: periodic, zones: context.zones)))
    }
    if let parameterized = job.parameterized {
      list.add("Parameterized job can only be used with \"batch\" or \"sysbatch\" scheduler", if: !isBatch)
      var errors = ErrorList()
      let payload = parameterized.payload
      errors.add(
        "Unknown payload requirement: \(payload.quoted)",
        if: !["optional", "required", "forbidden"].contains(payload))
      let required = Set(parameterized.requiredMeta)
      let both = parameterized.optionalMeta.filter(required.contains).sorted()
      errors.add(
        "Required and optional meta keys should be disjoint. Following keys exist in both: "
          + "[\(both.joined(separator: " "))]", if: !both.isEmpty)
      list.nest(errors)
    }
    list.add("job can't be submitted with a payload, only dispatched", if: !job.storedPayload.isEmpty)
    return list
  }

  /// Checks that depend on the configuration, the state or an Enterprise licence.
  private func contextErrors(in job: JobDefinition) -> ErrorList {
    var list = ErrorList()
    let id = job.id.quoted
    let groups = job.groups
    let tasks = groups.flatMap { $0.tasks }
    list.add(groups.flatMap(Self.connectErrors))
    list.add(
      "job priority must be between [1, \(settings.priorityMax)]",
      if: !(1...max(1, settings.priorityMax)).contains(job[exact: \.priority]))
    let namespace = job.namespace
    list.add(
      "job \(id) is in nonexistent namespace \(namespace.quoted)", if: !context.hasNamespace(namespace))
    let pool = job.nodePool
    list.add("job \(id) is in nonexistent node pool \(pool.quoted)", if: !context.hasNodePool(pool))
    list.add(Admission(settings: settings).exceededLimits(of: job))
    list.add(vaultErrors(in: tasks).texts)
    list.add("Multiregion jobs are unlicensed.", if: job.has(\.multiregion))
    list.add("task schedules requires Nomad Enterprise", if: tasks.contains { $0.has(\.schedule) })
    list.add(
      "numa scheduling requires Nomad Enterprise",
      if: tasks.contains { !["", "none"].contains($0.resources.numa?.affinity ?? "") })
    let services = groups.flatMap(\.allServices)
    let clusters =
      services.filter { $0.provider == "consul" }.map { $0.cluster }
      + (groups.map { $0.consul } + tasks.map { $0.consul }).compactMap { $0?.cluster }
    list.add(
      "non-default Consul cluster requires Nomad Enterprise", if: clusters.contains { !["", "default"].contains($0) })
    return list
  }
}
