import JSON
import JobSchema

/// Canonicalizes and validates a submitted job before it is stored. A pure function of the job and the settings.
///
/// The agent that gets a job reads it (`read`) and sends `submitted` to the leader. The leader reads the job again,
/// since it trusts no caller, and stores `admitted` if `validationResult(on:in:)` has no errors.
public struct Admission: Sendable {
  public var settings: AdmissionSettings

  public init(settings: AdmissionSettings = AdmissionSettings()) { self.settings = settings }

  /// A posted job with the API's defaults applied and outer blocks merged into inner ones, still in API form: what
  /// `/v1/jobs/parse` returns with `Canonicalize`.
  public func canonical(_ posted: JSONObject) throws(JobShapeError) -> JSONObject {
    JobFields.schema.posted(merged(try Self.read(posted)).tree)
  }

  /// Why a registration is rejected before validation; `name` is the identifier in the path, if there is one.
  public static func refusal(ofRegistering job: JobDefinition, at name: String? = nil) -> String? {
    guard job.has(\.id) else { return "Job ID hasn't been provided" }
    if let name, name != job.id { return "Job ID does not match name" }
    guard job.typeName == "system", job.groups.contains(where: { $0.has(\.scaling) }) else { return nil }
    return "Task groups with job type system do not support scaling blocks"
  }

  /// The job as the receiving agent sends it to the leader, which may run HashiCorp Nomad: complete, but without what
  /// the leader adds.
  public func submitted(_ job: JobDefinition) -> JobDefinition {
    prepared(merged(job), isDraft: true).stored(isDraft: true)
  }

  /// The job as it is stored and as `GET /v1/job/:id` returns it, except for what only the state knows: indexes,
  /// version, status and times. `isMerged` says that the job was submitted or stored before, which saves merging its
  /// blocks. `previous` is the stored version, which is read only for a job with Consul Connect.
  ///
  /// Idempotent, so it may also be used for jobs that other servers have already prepared.
  public func admitted(_ given: JobDefinition, isMerged: Bool = false, previous: () -> JobDefinition? = { nil })
    -> JobDefinition
  {
    var job = prepared(isMerged ? withJobDefaults(given) : merged(given)).stored()
    addConnectTasks(&job, previous: previous)
    addImpliedConstraints(&job)
    addImplicitIdentities(&job)
    return job
  }

  /// Reads and admits a job in one step, for callers that check a job without a server.
  public func canonicalize(_ posted: JSONObject) throws(JobShapeError) -> JobDefinition {
    admitted(try Self.read(posted))
  }
}
