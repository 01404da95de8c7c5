import Workload

/// How older allocations are updated to the current job version, computed once per version.
struct VersionChanges {
  private struct Origin: Hashable {
    let group: String
    let jobCreateIndex: UInt64
    let version: UInt64

    init?(_ copy: Allocation) {
      guard let job = copy.job else { return nil }
      group = copy.groupName
      jobCreateIndex = job.createIndex
      version = job.version
    }
  }

  private var changes: [Origin: JobSpecification.Change] = [:]

  init(to job: Job, from copies: [Allocation]) {
    for copy in copies {
      guard let old = copy.job, let origin = Origin(copy), changes[origin] == nil else { continue }
      changes[origin] = job.specification.change(of: copy.groupName, since: old.specification)
    }
  }

  func change(of copy: Allocation) -> JobSpecification.Change { Origin(copy).flatMap { changes[$0] } ?? .replacement }
}
