import Base
import Raft
import Wire
import Workload

/// The replicated state of a region, as a value: equal logs give equal states on every server.
///
/// Calling order: `apply` each committed entry once, of every kind, in log order; any query in between. `apply` is
/// total: it never traps, reads no clock and uses no randomness. An invalid entry gives the same error result on every
/// server. Copies share their records, so a copy taken for a snapshot is cheap.
public struct StateStore: Hashable, Sendable {
  /// The index of the last applied entry, or of the restored snapshot. A snapshot of this state must be saved under
  /// this index, because Raft's delivered and committed indexes can be ahead of it.
  public internal(set) var lastIndex: UInt64 = 0
  var nodes = NodeTable()
  /// Node IDs by their secrets, for the secrets that are UUIDs.
  var nodesBySecret = GroupIndex<NodeID, NodeID>()
  /// The name of the client key that last registered each node, copied from the `keyLink` entry of the node's `Links`.
  var keyNames = SortedMap<NodeID, String>()
  var work = WorkTables()
  var indexes = TableIndexes()
  /// Namespaces, node pools, variables, root keys, scaling events, job submissions, volumes and service registrations.
  var catalog = CatalogTables()
  /// Tokens, policies, roles, auth methods and binding rules.
  public internal(set) var access = ACLTables()
  /// Nil until the first leader has written it.
  public internal(set) var autopilot: AutopilotConfiguration?
  /// Nil until the first leader has written it.
  public internal(set) var scheduler: SchedulerConfiguration?
  /// Nil until the first leader has written it.
  public internal(set) var cluster: ClusterMetadata?
  /// Records of a restored snapshot that this store does not model, in their order, written back into the next
  /// snapshot.
  var unsupportedRecords: [SnapshotRecord] = []
  /// Records of a restored snapshot that could not be decoded. They have no effect, and are also written back.
  var unreadableRecords: [SnapshotRecord] = []
  /// The kinds of data that the region holds and this store does not model, as seen in the log or in a restored
  /// snapshot. Only `.variables` is ever cleared again.
  public internal(set) var unsupportedTables: UnsupportedTables = []
  /// Log entries whose effect this store could not model. While it is 0 a snapshot of this state is complete.
  public internal(set) var unsupportedEntries: UInt64 = 0

  /// The state before the first entry; it holds the namespace `default`.
  public init() {}

  /// True when the region runs workloads, or uses tables, that this store does not model (a mixed region with a Nomad
  /// leader). Nothing about them may then be answered from this state.
  public var hasUnsupportedData: Bool { !unsupportedTables.isEmpty }

  /// How many records of a restored snapshot were set aside because they could not be decoded.
  public var unreadableCount: Int { unreadableRecords.count }
  /// False when a snapshot of this state would lack data; the log must then not be compacted.
  public var canSnapshot: Bool { unsupportedEntries == 0 }

  /// Applies one committed entry. Non-command entries only advance `lastIndex`; an entry of unknown kind may leave the
  /// state incomplete.
  @discardableResult
  public mutating func apply(_ entry: LogEntry, waking watches: inout WatchTable) -> ApplyResult {
    if entry.kind == .command { return apply(index: entry.index.value, entry.data.bytes, waking: &watches) }
    if !entry.kind.isKnown { countUnsupportedEntry() }
    lastIndex = max(lastIndex, entry.index.value)
    watches.wake(.everything)
    return .done
  }

  /// Applies the data of one command entry. Wakes the waiters of what changed.
  @discardableResult
  public mutating func apply(index: UInt64, _ data: RawSpan, waking watches: inout WatchTable) -> ApplyResult {
    lastIndex = max(lastIndex, index)
    watches.wake(.everything)
    guard data.byteCount > 0 else { return .failed(.undecodable(.truncated)) }
    let first = data.byte(at: 0)
    let body = data.extracting(1..<data.byteCount)
    let type = MessageType(rawValue: first & ~MessageType.ignoreUnknownFlag)
    do throws(ApplyError) {
      var change = Change(index: index)
      if type.addsJobVersion { change.historyLength = try JobHistory.length(in: body) }
      let result = try apply(type, body, &change)
      if let result {
        change.wake(&watches)
        publish(change, of: type, to: &watches.eventBuffer)
        return result
      }
      let known = unsupportedTables
      let outcome = applyUnsupported(type, mayIgnore: first != type.rawValue)
      // Queries that wait for tables which looked empty must not continue waiting here.
      if unsupportedTables != known { watches.wakeAll() }
      return outcome
    } catch {
      // The unreadable plan may have placed allocations, and a list without them would make their clients stop them.
      if type == .plan {
        countUnsupportedEntry()
        watches.wakeAll()
      }
      return .failed(error)
    }
  }

  /// Nil: not a type that this store models. Throws before anything is changed.
  private mutating func apply(
    _ type: MessageType, _ body: RawSpan, _ change: inout Change
  ) throws(ApplyError) -> ApplyResult? {
    switch type {
    case .nodeRegister: try registerNode(body, &change)
    case .nodeDeregister: try deregisterNode(body, &change)
    case .nodeBatchDeregister: try deregisterNodes(body, &change)
    case .nodeUpdateStatus: try updateStatus(body, &change)
    case .nodeUpdateDrain: try updateDrain(body, &change)
    case .batchNodeUpdateDrain: try updateDrains(body, &change)
    case .nodeUpdateEligibility: try updateEligibility(body, &change)
    case .upsertNodeEvents: try upsertEvents(body, &change)
    case .autopilot: return .checked(try applyAutopilot(body, &change))
    case .schedulerConfiguration: return .checked(try applyScheduler(body, &change))
    case .clusterMetadata: cluster = try ClusterMetadata(entry: body)
    case .jobRegister: try registerJob(body, &change)
    case .jobDeregister:
      let message = try JobDeregistration(entry: body)
      deregister([message], message.evaluation.map { [$0] } ?? [], &change)
    case .jobBatchDeregister:
      let message = try JobBatchDeregistration(entry: body)
      deregister(message.jobs, message.evaluations, &change)
    case .evaluationUpdate:
      let message = try EvaluationUpdate(entry: body)
      for evaluation in message.evaluations { store(evaluation, &change) }
    case .evaluationDelete: try deleteEvaluationsAndAllocations(body, &change)
    case .allocationClientUpdate: try applyClientUpdates(body, &change)
    case .allocationTransition: try applyTransitions(body, &change)
    case .plan: try applyPlan(body, &change)
    case .deploymentStatus, .deploymentHealth: try changeDeployment(body, promotes: false, &change)
    case .deploymentPromotion: try changeDeployment(body, promotes: true, &change)
    case .deploymentDelete: try deleteDeployments(body, &change)
    case .jobStability: try setStability(body, &change)
    // Job summaries are updated with every entry, so there is nothing to reconcile.
    case .reconcileSummaries: break
    default:
      if try applyACL(type, body, &change) { return .done }
      do throws(WireError) { return try applyCatalog(type, body, &change) } catch { throw .undecodable(error) }
    }
    // A plan without allocations leaves the job's status to the entry that completes its evaluation.
    if type != .plan || indexes[TableIndexes.allocations] == change.index { refreshJobs(&change) }
    return .done
  }

  private mutating func applyUnsupported(_ type: MessageType, mayIgnore: Bool) -> ApplyResult {
    switch type.unsupported {
    case .noEffect:
      return .done
    case .shrinks:
      // An unusable root key sets `.variables`, but its records are modelled, so that flag alone does not count here.
      if !unsupportedTables.isSubset(of: .variables) { unsupportedEntries &+= 1 }
      return .done
    case .grows(let table):
      unsupportedEntries &+= 1
      unsupportedTables.formUnion(table)
      return .unsupported
    case .unknown:
      // The flag marks the message as safe to ignore.
      if mayIgnore { return .done }
      countUnsupportedEntry()
      return .failed(.unknownMessage(type.rawValue))
    }
  }

  /// An unknown entry could have affected any table.
  private mutating func countUnsupportedEntry() {
    unsupportedEntries &+= 1
    unsupportedTables = .all
  }

  /// What one entry changed, gathered while it is applied. The `touch` methods record a change, so that `wake` can
  /// notify blocking queries and the leader's planner.
  struct Change {
    let index: UInt64
    var historyLength = JobHistory.defaultLength
    /// Jobs whose status may have changed.
    private(set) var jobs: Set<JobKey> = []
    private var topics: [WatchTopic] = []
    private(set) var records: [RecordChange] = []
    var catalog: [CatalogChange] = []
    /// Events that do not follow from `records`.
    private(set) var events: [StateEvent] = []
    /// A plan touches the same job and deployment for each of its allocations.
    private var lastJob: JobKey?
    private var lastDeployment: DeploymentID?

    init(index: UInt64) { self.index = index }

    mutating func addEvent(_ event: StateEvent?) {
      if let event { events.append(event) }
    }

    mutating func touch(_ topic: WatchTopic) { topics.append(topic) }

    mutating func touchNode(_ id: NodeID) {
      topics += [.node(id), .nodes]
      records.append(.node(id))
      catalog.append(.node(id))
    }

    mutating func touchStorage() { records.append(.storage) }

    mutating func touchVolumes(of node: NodeID) { records.append(.volumes(node)) }

    mutating func touch(_ job: JobKey) {
      jobs.insert(job)
      topics += [.job(job), .jobs]
      records.append(.job(job))
      catalog.append(.job(job))
    }

    mutating func touch(_ evaluation: Evaluation) {
      jobs.insert(evaluation.jobKey)
      topics += [.evaluation(evaluation.id), .job(evaluation.jobKey), .evaluations, .jobs]
      records.append(.evaluation(evaluation))
    }

    mutating func touchDeleted(_ evaluation: Evaluation) {
      jobs.insert(evaluation.jobKey)
      topics += [.evaluation(evaluation.id), .job(evaluation.jobKey), .evaluations]
      records.append(.evaluationDeleted(evaluation))
    }

    mutating func touch(_ new: Allocation?, replacing old: Allocation?) {
      guard let one = new ?? old else { return }
      if lastJob != one.jobKey {
        lastJob = one.jobKey
        jobs.insert(one.jobKey)
        topics += [.job(one.jobKey), .allocationList, .jobs]
      }
      topics.append(.allocation(one.id))
      if let node = one.nodeID { topics.append(.allocations(NodeID(node))) }
      records.append(.allocation(old: old, new: new))
      catalog.append(.allocation(one.id))
    }

    mutating func touch(_ deployment: Deployment, of job: JobKey) {
      guard lastDeployment != deployment.id else { return }
      lastDeployment = deployment.id
      jobs.insert(job)
      topics += [.deployment(deployment.id), .job(job), .deployments]
      records.append(.deployment(deployment.id))
    }

    func wake(_ watches: inout WatchTable) {
      for topic in topics { watches.wake(topic) }
      watches.recordChanges(records, catalog)
    }
  }
}

/// The result of applying an entry, the same on every server; the proposer answers its caller with it.
public enum ApplyResult: Hashable, Sendable {
  case done
  /// Outcome of a check-and-set; true for an unconditional write.
  case checked(Bool)
  /// A known message of a table that this store does not model: counted, otherwise ignored.
  case unsupported
  case failed(ApplyError)
}

/// Why an entry had no effect.
public enum ApplyError: Error, Hashable, Sendable {
  case undecodable(WireError)
  case unknownMessage(UInt8)
  case nodeNotFound
  case invalidNodeID(NodeIDError)
  case missingNodeIDs
  case eligibleWhileDraining
  case defaultNamespace
  case refused(String)

  /// The error message, in Nomad's wording where Nomad has one.
  public var text: String {
    switch self {
    case .undecodable(let error): "failed to decode request: \(error)"
    case .unknownMessage(let type): "failed to apply request: unknown message type \(type)"
    case .nodeNotFound: "node not found"
    case .invalidNodeID(let error): error.text
    case .missingNodeIDs: "node ids missing"
    case .eligibleWhileDraining:
      "can not set node's scheduling eligibility to eligible while it is draining"
    case .defaultNamespace: "default namespace can not be deleted"
    case .refused(let text): text
    }
  }

  /// Runs a decoder.
  static func decoding<T>(_ body: () throws(WireError) -> T) throws(ApplyError) -> T {
    do throws(WireError) { return try body() } catch { throw .undecodable(error) }
  }
}

/// Last index at which each table changed, ordered by name.
struct TableIndexes: Hashable, Sendable {
  struct Row: Record, Hashable, Sendable {
    var key = ""
    var value: UInt64 = 0

    mutating func declare(_ field: inout Fields) {
      field("Key", &key)
      field("Value", &value)
    }
  }

  static let nodes = "nodes"
  static let csiPlugins = "csi_plugins"
  static let namespaces = "namespaces"
  static let jobs = "jobs"
  static let jobSummary = "job_summary"
  static let evaluations = "evals"
  static let allocations = "allocs"
  static let deployments = "deployment"
  static let launches = "periodic_launch"
  /// The last entry that deleted an allocation. Clients must be notified of it although no allocation has a higher
  /// index.
  static let deletedAllocations = "nomadd_deleted_allocs"

  /// The namespace `default` exists before the first entry.
  private(set) var rows = [Row(key: namespaces, value: 1)]

  subscript(key: String) -> UInt64 {
    get { rows.first { $0.key == key }?.value ?? 0 }
    set {
      let position = rows.firstIndex { $0.key >= key } ?? rows.count
      if position < rows.count, rows[position].key == key {
        rows[position].value = newValue
      } else {
        rows.insert(Row(key: key, value: newValue), at: position)
      }
    }
  }
}

extension WireValue {
  /// Reads the body of a log entry.
  init(entry body: RawSpan) throws(ApplyError) {
    do throws(WireError) { try self.init(decoding: body) } catch { throw .undecodable(error) }
  }
}
