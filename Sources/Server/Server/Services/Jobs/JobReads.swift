import ACL
import Base
import State
import Wire
import Workload

/// A request about one job of the request's namespace.
struct JobQuery: Record {
  var id = ""

  mutating func declare(_ field: inout Fields) { field("JobID", &id) }

  func key(_ query: StateQuery) -> JobKey { JobKey(namespace: query.namespace, id: id) }
}

/// Queries about jobs.
enum JobReads {
  struct ListRequest: Record {
    var withMeta = false

    mutating func declare(_ field: inout Fields) { field.group("Fields") { $0("Meta", &withMeta) } }
  }

  /// `Job.List`.
  static func list(_ request: ListRequest, _ query: StateQuery) -> Reading {
    let state = query.state
    return Reading(.jobs, index: max(1, state.jobsIndex), isLong: query.isLong(listing: state.workCounts.jobs)) {
      var jobs: [Job] = []
      state.forEachJob {
        if $0.key.id.hasPrefix(query.options.prefix), query.shows($0.key.namespace, to: .listJobs) { jobs.append($0) }
      }
      return try Listing.jobs.reply("Jobs", pageOf: jobs, query.options) {
        $0.packStub(state.summary(of: $0.key), withMeta: request.withMeta, into: &$1)
      }
    }
  }

  /// `Job.GetJob`.
  static func job(_ request: JobQuery, _ query: StateQuery) -> Reading {
    let key = request.key(query)
    return Reading(.job(key), index: max(1, query.state.index(ofJob: key))) {
      FieldMap("Job", one: query.state.job(key)) { $0.pack(into: &$1) }
    }
  }

  /// `Job.GetJobVersions`.
  static func versions(_ request: JobQuery, _ query: StateQuery) throws -> Reading {
    try query.options.refuseFilter()
    let key = request.key(query)
    let versions = query.state.versions(of: key)
    let isLong = versions.reduce(0) { $0 + $1.byteCount } > LongList.jobBytes / 8
    return Reading(.job(key), index: max(1, query.state.index(ofJob: key)), isLong: isLong) {
      var reply = FieldMap("Versions", list: versions) { $0.pack(into: &$1) }
      reply.set("Diffs", maps: try JobService.differences(query))
      return reply
    }
  }

  /// `Job.Summary`.
  static func summary(_ request: JobQuery, _ query: StateQuery) -> Reading {
    let key = request.key(query)
    let summary = query.state.summary(of: key)
    return Reading(.job(key), index: max(1, summary?.modifyIndex ?? query.state.jobsIndex)) {
      FieldMap("JobSummary", one: summary) { $0.pack(into: &$1) }
    }
  }
}

extension Job {
  var encodedMeta: [UInt8] {
    specification.definition.has(\.meta) ? self.meta.packed : [0xC0]
  }

  /// The entry of `Job.List`.
  func packStub(_ summary: JobSummary?, withMeta: Bool, into out: inout [UInt8]) {
    out.packMapHeader(20)
    out.pack("CreateIndex")
    out.pack(unsigned: createIndex)
    out.pack("Datacenters")
    out.pack(specification.datacenters)
    out.pack("ID")
    out.pack(specification.key.id)
    out.pack("JobModifyIndex")
    out.pack(unsigned: jobModifyIndex)
    out.pack("JobSummary")
    if let summary { summary.pack(into: &out) } else { out.packNil() }
    out.pack("Meta")
    if withMeta { out += encodedMeta } else { out.packNil() }
    out.pack("ModifyIndex")
    out.pack(unsigned: modifyIndex)
    out.pack("Multiregion")
    out.packNil()
    out.pack("Name")
    out.pack(specification.name)
    out.pack("Namespace")
    out.pack(specification.key.namespace)
    out.pack("NodePool")
    out.pack(specification.nodePool)
    out.pack("ParameterizedJob")
    out.pack(isParameterized && !specification.isDispatched)
    out.pack("ParentID")
    out.pack(specification.parentID)
    out.pack("Periodic")
    out.pack(isPeriodic)
    out.pack("Priority")
    out.pack(signed: Int64(specification.priority))
    out.pack("Status")
    out.pack(status)
    out.pack("StatusDescription")
    out.pack(statusDescription)
    out.pack("Stop")
    out.pack(specification.isStopped)
    out.pack("SubmitTime")
    out.pack(signed: submitTime.unixNanoseconds)
    out.pack("Type")
    out.pack(specification.type.rawValue)
  }
}
