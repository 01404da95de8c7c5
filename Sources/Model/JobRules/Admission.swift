import JSON
import JobSchema

/// What a server does with a submitted job before it stores it. A pure function of the job and the settings.
///
/// Order of use: `canonicalize` what a client sent, call `verdict(on:)`, and store it if there are no errors.
public struct Admission: Sendable {
  public var settings: AdmissionSettings

  public init(settings: AdmissionSettings = AdmissionSettings()) { self.settings = settings }

  /// A posted job with the API's defaults applied and outer blocks merged into inner ones, still in API form: what
  /// `/v1/jobs/parse` returns with `Canonicalize`.
  public func canonical(_ posted: JSONObject) throws(JobShapeError) -> JSONObject {
    JobFields.schema.posted(merged(try Self.read(posted)).tree)
  }

  /// The job as it is stored and as `GET /v1/job/:id` returns it, except for what only the state knows: indexes,
  /// version, status and times.
  ///
  /// Idempotent, so it may also be used for jobs that other servers have already prepared.
  public func canonicalize(_ posted: JSONObject) throws(JobShapeError) -> JobDefinition {
    var job = prepared(merged(try Self.read(posted))).stored()
    addConnectSidecars(&job)
    exposeChecks(&job)
    addImpliedConstraints(&job)
    addImplicitIdentities(&job)
    return job
  }

  /// The job as the receiving server forwards it to the leader, which may run HashiCorp Nomad: complete, but without
  /// what the leader adds.
  public func submitted(_ posted: JSONObject) throws(JobShapeError) -> JobDefinition {
    prepared(merged(try Self.read(posted)), isDraft: true).stored(isDraft: true)
  }
}
