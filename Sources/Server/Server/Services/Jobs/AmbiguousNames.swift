import Base
import State
import Wire
import Workload

/// Warns where a job uses a name that the services of several jobs have. Sharing a name is harmless by itself, because
/// a plain name finds the service of the task's own job first.
enum AmbiguousNames {
  private typealias Use = (service: String, text: String)

  /// Small jobs are validated on the event loop, so only this many names, tasks and other jobs are examined.
  private static let countMax = 64
  private static let otherJobsBytesMax = 256 << 10
  private static let linesMax = 4

  /// One sentence for each ambiguous use in this job, and for each in another job that this one makes ambiguous.
  static func warnings(for job: JobDefinition, in state: StateStore) -> [String] {
    let own = serviceNames(of: job)
    var known: [String: [String]] = [:]
    func owners(of service: String) -> [String] {
      if let found = known[service] { return found }
      guard known.count < countMax else { return [] }
      let ids = Set(state.services(named: ScopedName(service, in: job.namespace)).map(\.jobID))
      let parents = ids.sorted().prefix(countMax).map { id in
        state.job(JobKey(namespace: job.namespace, id: id))?.parentKey?.id ?? id
      }
      let found = (own.contains(service) ? [job.id] : []) + Set(parents).subtracting([job.id]).sorted()
      known[service] = found
      return found
    }
    func warnings(about user: JobDefinition, where matters: (String) -> Bool) -> [String] {
      uses(in: user).filter { matters($0.service) && owners(of: $0.service).count > 1 }.map { service, text in
        let jobs = owners(of: service)
        return "job \(user.id.quoted) uses \(text), which is ambiguous: the jobs \(jobs[0].quoted) and "
          + "\(jobs[1].quoted) both have a service \(service.quoted), and it gets either; rename one of these services"
      }
    }

    var lines = warnings(about: job) { _ in true }
    // Other jobs are read only when this one takes a name, and not again with each of its versions.
    let shared = own.sorted().filter { owners(of: $0).count > 1 }
    let former =
      shared.isEmpty ? nil : state.job(job.key).flatMap { $0.isStopped ? nil : serviceNames(of: $0.definition) }
    let taken = Set(shared).subtracting(former ?? [])
    if !taken.isEmpty {
      var bytesLeft = otherJobsBytesMax
      state.forEachJob { other in
        guard bytesLeft > 0, other.key.namespace == job.namespace, other.key.id != job.id, other.parentID.isEmpty,
          !other.isStopped
        else { return }
        bytesLeft -= max(other.byteCount, otherJobsBytesMax / countMax)
        if bytesLeft >= 0 { lines += warnings(about: other.definition, where: taken.contains) }
      }
    }
    return Array(Set(lines).sorted().prefix(linesMax))
  }

  static func serviceNames(of job: JobDefinition) -> Set<String> {
    var names: Set<String> = []
    for group in job.groups { names.formUnion(group.namedServices(inJob: job.name).map(\.name)) }
    return names
  }

  /// The lookups that cover all jobs of the namespace.
  private static func uses(in job: JobDefinition) -> [Use] {
    let own = serviceNames(of: job)
    return job.groups.flatMap { $0.tasks }.prefix(countMax).flatMap { task -> [Use] in
      let mentions = ServiceMentions(of: task)
      let names = mentions.names.filter { name in
        name.domain == .plain ? !own.contains(name.service) : name.namespace ?? "default" == job.namespace
      }
      let hosts: [Use] = names.map { ($0.service, "the name \($0.text)") }
      return hosts + mentions.listed.sorted().map { ($0, "the service \($0.quoted) in a template") }
    }
  }
}

extension JobGroup {
  /// The services of the group and its tasks, with their names in lower case and the usual variables replaced.
  func namedServices(inJob jobName: String) -> [(name: String, block: ServiceBlock)] {
    func named(_ service: ServiceBlock, task: String) -> (name: String, block: ServiceBlock) {
      let values = ["{NOMAD_JOB_NAME": jobName, "{NOMAD_GROUP_NAME": self.name, "{NOMAD_TASK_NAME": task]
      let parts = service.name.split { character in character == "$" || character == "}" }.map(String.init)
      let characters = parts.lazy.flatMap { part in values[part] ?? part }
      return (String(characters.prefix(ServiceRegistration.nameBytesMax)).lowercased(), service)
    }
    var all = self.services.map { service in named(service, task: "") }
    for task in self.tasks { all += task.services.map { service in named(service, task: task.name) } }
    return all
  }
}
