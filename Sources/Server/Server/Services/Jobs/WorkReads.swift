import Base
import Region
import State
import Wire
import Workload

/// Read queries for jobs, evaluations, allocations and deployments.
struct WorkReads {
  let state: StateStore
  let endpoint: WorkRead
  private let namespace: String
  private let prefix: String
  private let jobID: String
  private let id: String
  private let ids: [AllocationID]
  /// A nomadd client asks again for the allocations that did not fit into this size. Nomad's need them all at once.
  private var maximumBytes = Int.max
  private let options: QueryOptions
  private let evaluationStatus: String
  /// The optional fields that the caller requested.
  private var extras = (meta: false, resources: false, taskStates: true, related: false)
  /// For the versions of a job: which differences are wanted.
  private var query: CatalogQuery?

  init(_ endpoint: WorkRead, _ request: borrowing Request, _ state: StateStore) throws(RequestError) {
    self.endpoint = endpoint
    self.state = state
    namespace = request.options.namespace.isEmpty ? "default" : request.options.namespace
    prefix = request.options.prefix
    options = request.options
    jobID = request.text(endpoint == .evaluations ? "FilterJobID" : "JobID")
    evaluationStatus = endpoint == .evaluations ? request.text("FilterEvalStatus") : ""
    switch endpoint {
    case .allocation: id = request.text("AllocID")
    case .evaluation, .evaluationAllocations: id = request.text("EvalID")
    case .deployment, .deploymentAllocations: id = request.text("DeploymentID")
    default: id = request.text("NodeID")
    }
    ids = endpoint == .allocationsByID ? try Self.ids(request.body) : []
    if endpoint == .allocationsByID, let limit = try? FieldMap(request.body).signed("MaxBytes"), limit > 0 {
      maximumBytes = Int(clamping: limit)
    }
    if [.jobs, .allocations, .evaluation].contains(endpoint) {
      do throws(WireError) {
        let body = try FieldMap(request.body)
        let wanted = try body.map("Fields")
        extras.meta = try wanted.flag("Meta")
        extras.resources = try wanted.flag("Resources")
        if body.has("Fields") { extras.taskStates = try wanted.flag("TaskStates") }
        extras.related = try body.flag("IncludeRelated")
      } catch {
        throw .undecodable(error)
      }
    }
    if endpoint == .jobVersions { try options.refuseFilter() }
    guard endpoint == .jobVersions else { return }
    do throws(WireError) { query = try CatalogQuery(request, state) } catch { throw .undecodable(error) }
  }

  private static func ids(_ body: RawSpan) throws(RequestError) -> [AllocationID] {
    var ids: [AllocationID] = []
    var reader = MessagePackReader(body)
    do throws(WireError) {
      try reader.readPairs { key, values throws(WireError) in
        guard key.equals("AllocIDs") else { return _ = try values.skip() }
        for _ in 0..<(try values.readArrayHeader()) {
          if let id = AllocationID(try values.readString()) { ids.append(id) }
        }
      }
    } catch {
      throw .undecodable(error)
    }
    // Each duplicate ID would add another copy of the job to the reply.
    var seen: Set<AllocationID> = []
    return ids.filter { seen.insert($0).inserted }
  }

  static func isLong(_ endpoint: WorkRead, _ request: borrowing Request, _ state: StateStore) -> Bool {
    let counts = state.workCounts
    let (namespace, isFiltered) = (request.options.namespace, !request.options.filter.isEmpty)
    let named = JobKey(namespace: namespace.isEmpty ? "default" : namespace, id: request.text("JobID"))
    let job: JobKey?
    switch endpoint {
    case .jobs: return counts.jobs > LongList.length || isFiltered && state.hasMuchWork
    case .evaluations, .evaluationCount: return counts.evaluations > LongList.length
    case .deployments: return counts.deployments > LongList.length
    case .allocations: return counts.allocations > LongList.length || isFiltered && state.hasMuchWork
    case .jobVersions: return state.versions(of: named).reduce(0) { $0 + $1.byteCount } > LongList.jobBytes / 8
    case .nodeAllocations:
      let all = (try? NodeID(request.text("NodeID"))).map { state.allocations(on: $0) } ?? []
      return all.reduce(0) { $0 + ($1.job?.byteCount ?? 0) } > LongList.jobBytes
    case .jobAllocations: job = named
    case .evaluationAllocations: job = EvaluationID(request.text("EvalID")).flatMap { state.evaluation($0)?.jobKey }
    case .deploymentAllocations:
      job = DeploymentID(request.text("DeploymentID")).flatMap { state.deployment($0)?.jobKey }
    default: return false
    }
    return job.map { state.hasMoreAllocations(than: LongList.length, of: $0) } ?? false
  }

  private var key: JobKey { JobKey(namespace: namespace, id: jobID) }

  /// What a blocking query waits for.
  var topic: WatchTopic {
    switch endpoint {
    case .jobs: .jobs
    case .job, .jobVersions, .jobSummary, .jobAllocations, .jobEvaluations, .jobDeployments, .latestDeployment:
      .job(key)
    case .allocations, .allocationsByID, .evaluationAllocations, .deploymentAllocations: .allocationList
    case .allocation: AllocationID(id).map { .allocation($0) } ?? .allocationList
    case .nodeAllocations: nodeID.map { .allocations($0) } ?? .allocationList
    case .evaluations, .evaluationCount: .evaluations
    case .evaluation: EvaluationID(id).map { .evaluation($0) } ?? .evaluations
    case .deployments: .deployments
    case .deployment: DeploymentID(id).map { .deployment($0) } ?? .deployments
    }
  }

  private var nodeID: NodeID? { try? NodeID(id) }

  /// The index at which the answer last changed; at least 1, as every index of a reply.
  var index: UInt64 {
    let newest: UInt64? =
      switch endpoint {
      case .jobs: state.jobsIndex
      case .job, .jobVersions: state.index(ofJob: key)
      case .jobSummary: state.summary(of: key)?.modifyIndex ?? state.jobsIndex
      case .jobAllocations where state.hasMoreAllocations(than: LongList.length, of: key): state.allocationsIndex
      case .jobAllocations: state.allocations(of: key).map(\.modifyIndex).max() ?? state.allocationsIndex
      case .jobEvaluations: state.evaluations(of: key).map(\.modifyIndex).max() ?? state.evaluationsIndex
      case .jobDeployments, .latestDeployment:
        state.deployments(of: key).map(\.modifyIndex).max() ?? state.deploymentsIndex
      case .allocations, .evaluationAllocations, .deploymentAllocations: state.allocationsIndex
      case .allocation: AllocationID(id).flatMap { state.allocation($0)?.modifyIndex } ?? state.allocationsIndex
      case .allocationsByID: ids.compactMap { state.allocation($0)?.modifyIndex }.max()
      case .nodeAllocations: nodeID.map { state.index(ofAllocationsOf: $0) }
      case .evaluations, .evaluationCount: state.evaluationsIndex
      case .evaluation: EvaluationID(id).flatMap { state.evaluation($0)?.modifyIndex } ?? state.evaluationsIndex
      case .deployments: state.deploymentsIndex
      case .deployment: DeploymentID(id).flatMap { state.deployment($0)?.modifyIndex } ?? state.deploymentsIndex
      }
    return max(1, newest ?? 0)
  }

  // MARK: Answers

  func pack(_ meta: QueryMeta, into out: inout [UInt8]) throws(RequestError) {
    var meta = meta
    meta.index = index
    for node in Set(ids.lazy.compactMap(state.allocation).filter(\.hasIdentities).map(\.nodeID)) {
      try state.authenticate(options.authToken, as: node.map { NodeID($0) })
    }
    func page<T>(_ listing: Listing<T>, _ all: [T]) throws(RequestError) -> [T] {
      let page = try listing.page(all, options)
      meta.nextToken = page.next
      return page.records
    }
    // The header is a single byte, corrected below: the next token is only known after paging.
    let header = out.count
    out.packMapHeader(0)
    defer {
      meta.encodeFields(into: &out)
      out[header] += UInt8(meta.fieldCount + (endpoint == .jobVersions ? 2 : 1))
    }
    switch endpoint {
    case .jobs:
      pack("Jobs", try page(.jobs, jobs), into: &out) {
        $1.packStub(state.summary(of: $1.key), withMeta: extras.meta, into: &$0)
      }
    case .job: pack("Job", state.job(key), into: &out) { $1.pack(into: &$0) }
    case .jobVersions:
      let diffs: [FieldMap]?
      do { diffs = try query.flatMap(JobService.differences) } catch { throw RequestError(error) }
      FieldMap("Diffs", maps: diffs).packFields(into: &out)
      pack("Versions", state.versions(of: key), into: &out) { $1.pack(into: &$0) }
    case .jobSummary: pack("JobSummary", state.summary(of: key), into: &out) { $1.pack(into: &$0) }
    case .jobAllocations: try packStubs("Allocations", state.allocations(of: key), into: &out)
    case .jobEvaluations:
      pack("Evaluations", try Listing.evaluations.filter(state.evaluations(of: key), options), into: &out) {
        $1.pack(into: &$0)
      }
    case .jobDeployments:
      pack("Deployments", try Listing.deployments.filter(state.deployments(of: key), options), into: &out) {
        $1.pack(into: &$0)
      }
    case .latestDeployment: pack("Deployment", state.latestDeployment(of: key), into: &out) { $1.pack(into: &$0) }
    case .allocations:
      pack("Allocations", try page(.allocations, allocations { _ in true }), into: &out) {
        AllocationStub($1, withResources: extras.resources, withTaskStates: extras.taskStates).pack(into: &$0)
      }
    case .allocation: pack("Alloc", try allocation().map(encoded), into: &out) { $0 += $1 }
    case .allocationsByID:
      var (count, packed) = (0, [UInt8]())
      for id in ids where packed.count < maximumBytes {
        // A client can do nothing with an allocation that lacks its job.
        guard let allocation = state.allocation(id), allocation.job != nil else { continue }
        allocation.pack(forClientIn: state, into: &packed)
        count += 1
      }
      out.pack("Allocs")
      out.packArrayHeader(count)
      out += packed
    case .nodeAllocations:
      let all = nodeID.map { state.allocations(on: $0) } ?? []
      pack("Allocs", try Listing.allocations.filter(all, options).map(encoded), into: &out) { $0 += $1 }
    case .evaluations: pack("Evaluations", try page(.evaluations, evaluations), into: &out) { $1.pack(into: &$0) }
    case .evaluationCount:
      out.pack("Count")
      out.pack(signed: Int64(try Listing.evaluations.filter(evaluations, options).count))
    case .evaluation:
      let found = EvaluationID(id).flatMap { state.evaluation($0) }
      guard extras.related, let found else { return pack("Eval", found, into: &out) { $1.pack(into: &$0) } }
      out.pack("Eval")
      do throws(WireError) { try state.packWithRelated(found, into: &out) } catch { throw .undecodable(error) }
    case .evaluationAllocations:
      let wanted = EvaluationID(id)
      let key = wanted.flatMap { state.evaluation($0)?.jobKey }
      let candidates = key.map { state.allocations(of: $0) } ?? []
      try packStubs("Allocations", candidates.filter { $0.evaluationID == wanted }, into: &out)
    case .deployments: pack("Deployments", try page(.deployments, deployments), into: &out) { $1.pack(into: &$0) }
    case .deployment:
      pack("Deployment", DeploymentID(id).flatMap { state.deployment($0) }, into: &out) { $1.pack(into: &$0) }
    case .deploymentAllocations:
      let wanted = DeploymentID(id)
      let key = wanted.flatMap { state.deployment($0)?.jobKey }
      let candidates = key.map { state.allocations(of: $0) } ?? []
      try packStubs("Allocations", candidates.filter { $0.deploymentID == wanted }, into: &out)
    }
  }

  private func pack<T>(_ field: String, _ list: [T], into out: inout [UInt8], _ element: (inout [UInt8], T) -> Void) {
    out.pack(field)
    out.packArrayHeader(list.count)
    for one in list { element(&out, one) }
  }

  private func pack<T>(_ field: String, _ one: T?, into out: inout [UInt8], _ element: (inout [UInt8], T) -> Void) {
    out.pack(field)
    if let one { element(&out, one) } else { out.packNil() }
  }

  private func packStubs(_ field: String, _ all: [Allocation], into out: inout [UInt8]) throws(RequestError) {
    let list = try Listing.allocations.filter(all, options)
    pack(field, list.sorted { ($0.createIndex, $0.id) < ($1.createIndex, $1.id) }, into: &out) {
      AllocationStub($1).pack(into: &$0)
    }
  }

  private func encoded(_ allocation: Allocation) throws(RequestError) -> [UInt8] {
    allocation.forReaders.packed
  }

  private func isWanted(_ key: JobKey) -> Bool { namespace == "*" || key.namespace == namespace }

  private var jobs: [Job] {
    var jobs: [Job] = []
    state.forEachJob { if isWanted($0.key), $0.key.id.hasPrefix(prefix) { jobs.append($0) } }
    return jobs
  }

  private var evaluations: [Evaluation] {
    var evaluations: [Evaluation] = []
    state.forEachEvaluation { if isWanted($0.jobKey), "\($0.id)".hasPrefix(prefix) { evaluations.append($0) } }
    return evaluations.filter {
      (jobID.isEmpty || $0.jobKey.id == jobID) && (evaluationStatus.isEmpty || $0.status.rawValue == evaluationStatus)
    }
  }

  private var deployments: [Deployment] {
    var deployments: [Deployment] = []
    state.forEachDeployment { if isWanted($0.jobKey), "\($0.id)".hasPrefix(prefix) { deployments.append($0) } }
    return deployments
  }

  private func allocations(where isIncluded: (Allocation) -> Bool) -> [Allocation] {
    var allocations: [Allocation] = []
    state.forEachAllocation {
      if isWanted($0.jobKey), isIncluded($0), prefix.isEmpty || "\($0.id)".hasPrefix(prefix) { allocations.append($0) }
    }
    return allocations
  }

  private func allocation() throws(RequestError) -> Allocation? { AllocationID(id).flatMap { state.allocation($0) } }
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
