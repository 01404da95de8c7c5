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
  static func list(_ request: JobListRequest, _ query: StateQuery) -> Reading {
    let state = query.state
    return .list(.jobs, index: max(1, state.jobsIndex), isLong: query.isLong(listing: state.workCounts.jobs)) {
      var jobs: [Job] = []
      state.forEachJob {
        if $0.key.id.hasPrefix(query.options.prefix), query.shows($0.key.namespace, to: .listJobs) { jobs.append($0) }
      }
      return try Listing.jobs(for: query.caller.rights).rows("Jobs", pageOf: jobs, query.options) {
        JobStub($0, summary: state.summary(of: $0.key), withMeta: request.withMeta)
      }
    }
  }

  /// `Job.GetJob`.
  static func job(_ request: JobQuery, _ query: StateQuery) -> Reading {
    let key = request.key(query)
    return Reading(.job(key), index: max(1, query.state.index(ofJob: key))) {
      EncodedFields("Job", query.state.job(key))
    }
  }

  /// `Job.GetJobVersions`.
  static func versions(_ request: JobQuery, _ query: StateQuery) throws -> Reading {
    try query.options.refuseFilter()
    let key = request.key(query)
    let versions = query.state.versions(of: key)
    let isLong = versions.reduce(0) { $0 + $1.byteCount } > LongList.jobBytes / 8
    return Reading(.job(key), index: max(1, query.state.index(ofJob: key)), isLong: isLong) {
      var reply = EncodedFields("Versions", versions, .neverNil)
      reply.append("Diffs", try JobService.differences(query))
      return reply
    }
  }

  /// `Job.Summary`.
  static func summary(_ request: JobQuery, _ query: StateQuery) -> Reading {
    let key = request.key(query)
    let summary = query.state.summary(of: key)
    return Reading(.job(key), index: max(1, summary?.modifyIndex ?? query.state.jobsIndex)) {
      EncodedFields("JobSummary", summary)
    }
  }
}
