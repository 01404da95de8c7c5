import Base
import JobRules
import State
import Wire
import Workload

/// The body of a request that writes a job.
protocol JobOperation: Record, Sendable {
  var jobID: String { get }
  /// Checks the types of the job that the request carries, if any, and returns it.
  mutating func checkJob() throws(JobShapeError) -> JobDefinition?
  /// The records that the request depends on, besides the job `key` and its namespace.
  func subjects(of key: JobKey, in state: StateStore) -> [PendingWrites.Subject]
}

extension JobOperation {
  mutating func checkJob() throws(JobShapeError) -> JobDefinition? { nil }
  func subjects(of key: JobKey, in state: StateStore) -> [PendingWrites.Subject] { [] }
}

extension JobQuery: JobOperation {}
extension JobDeregisterRequest: JobOperation {}
extension JobEvaluateRequest: JobOperation {}
extension ScalingRequest: JobOperation {}

extension JobVersionRequest: JobOperation {
  func subjects(of key: JobKey, in state: StateStore) -> [PendingWrites.Subject] {
    state.versions(of: key).map { .nodePool($0.nodePool) }
  }
}

extension DispatchRequest: JobOperation {
  func subjects(of key: JobKey, in state: StateStore) -> [PendingWrites.Subject] {
    [.dispatch(key, token: idempotencyToken)]
  }
}

extension JobRegisterRequest: JobOperation {
  var jobID: String { job?.id ?? "" }

  mutating func checkJob() throws(JobShapeError) -> JobDefinition? {
    if let given = job { job = try Admission.read(given.tree) }
    if lacksPriority { job?.priority = 0 }
    return job
  }

  func subjects(of key: JobKey, in state: StateStore) -> [PendingWrites.Subject] {
    [.nodePool(job.map { $0.nodePool }.flatMap { $0.isEmpty ? nil : $0 } ?? "default")]
  }
}

/// A decoded request that writes a job, with that job's key. If the body contains a job, its field types have been
/// checked.
struct JobRequest<Body: JobOperation>: Sendable {
  let key: JobKey
  let body: Body

  init(_ key: JobKey, _ body: Body) {
    self.key = key
    self.body = body
  }

  init(_ bytes: RawSpan) throws {
    var body = try Body(decoding: bytes)
    let namespace = try body.checkJob()?.namespace ?? WriteRequest(decoding: bytes).namespace
    key = JobKey(namespace: namespace.isEmpty ? "default" : namespace, id: body.jobID)
    self.body = body
  }

  /// The records whose pending writes this request must wait for.
  func subjects(in state: StateStore) -> [PendingWrites.Subject] {
    [.job(key), .namespace(key.namespace)] + body.subjects(of: key, in: state)
  }
}
