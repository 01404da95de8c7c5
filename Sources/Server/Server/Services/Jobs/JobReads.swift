import ACL
import Base
import State
import Wire
import Workload

extension JobQuery {
  func key(_ query: StateQuery) -> JobKey { JobKey(namespace: query.namespace, id: jobID) }
}

/// Queries about jobs.
enum JobReads {
  /// `Job.List`.
  static func list(_ request: JobListRequest, _ query: StateQuery) -> PreparedRead {
    let prefix = query.options.prefix
    let jobs = query.state.jobs(in: query.namespace, narrowedTo: prefix)
    let isLong = query.isLong(listing: jobs.count, of: query.state.workCounts.jobs)
    return .list(.jobs, index: max(1, query.state.jobsIndex), isLong: isLong && !query.isShortPage(for: .listJobs)) {
      try stubs(of: jobs, request, query) { prefix.isEmpty || $0.key.id.hasPrefix(prefix) }
    }
  }

  /// The wanted page of those jobs that the caller may list.
  static func stubs(
    of jobs: RecordList<Job>, _ request: JobListRequest, _ query: StateQuery, where isWanted: (Job) -> Bool
  )
    throws -> Rows
  {
    var isVisible = NamespaceCheck(query, for: .listJobs)
    return try Listing.jobs(for: query.caller.rights).rows(
      .jobs, pageOf: jobs, query.options, where: { isWanted($0) && isVisible($0.key.namespace) },
      pack: { JobStub($0, summary: query.state.summary(of: $0.key), withMeta: request.withMeta).pack(into: &$1) })
  }

  /// `Job.GetJob`.
  static func job(_ request: JobQuery, _ query: StateQuery) -> PreparedRead {
    let key = request.key(query)
    return PreparedRead(.job(key), index: max(1, query.state.index(ofJob: key))) {
      EncodedFields(reply: .job, query.state.job(key))
    }
  }

  /// `Job.GetJobVersions`.
  static func versions(_ request: JobQuery, _ query: StateQuery) throws -> PreparedRead {
    try query.options.refuseFilter()
    let key = request.key(query)
    let versions = query.state.versions(of: key)
    // The threshold for using a worker thread is lower than usual, because the versions may also be diffed.
    let isLong = versions.reduce(0) { $0 + $1.byteCount } > LongList.jobBytes / 8
    return PreparedRead(.job(key), index: max(1, query.state.index(ofJob: key)), isLong: isLong) {
      var reply = EncodedFields(reply: .versions, versions, .neverNil)
      reply.append("Diffs", try JobService.differences(query))
      guard try query.decoded(as: JobVersionsRequest.self).wantsReleases else { return reply }
      let releases: [Release] = Self.releases(of: key, in: query.state)
      reply.append("Releases", releases)
      return reply
    }
  }

  /// `Job.Summary`.
  static func summary(_ request: JobQuery, _ query: StateQuery) -> PreparedRead {
    let key = request.key(query)
    let summary = query.state.summary(of: key)
    return PreparedRead(.job(key), index: max(1, summary?.modifyIndex ?? query.state.jobsIndex)) {
      EncodedFields(reply: .jobSummary, summary)
    }
  }

  /// One for each of the job's versions, the newest first.
  private static func releases(of key: JobKey, in state: StateStore) -> [Release] {
    ReleaseHistory(state.versions(of: key).map(\.definition)).entries.map { entry in
      var release: Release = entry.release
      let variables: String = state.submission(of: key, version: release.version)?.source.variables ?? ""
      release.commit = Release.commit(inVariables: variables) ?? release.commit
      return release
    }
  }
}
