import Base
import HTTP
import JobRules
import Wire

/// The job in the body of a registration, a plan or a validation, with its region and namespace.
struct PostedJob {
  let body: RequestBody
  /// The job as a server hands it to the leader, with its payload in base64.
  let job: JSONObject
  /// As decoded; `nil` when it is missing or null.
  let id: String?
  /// With the region and the namespace of the job.
  let parameters: QueryOptions
  private let payload: [UInt8]?
  private let lacksPriority: Bool

  /// `type` is Go's name of the request. `refusal` gets the posted job, `nil` if there is none.
  init(
    _ request: APIRequest, type: String, refusal: (JSONObject?) -> JobRejection? = { _ in nil }
  ) throws(APIFailure) {
    var parameters = try request.parameters()
    body = try RequestBody(request.http.body, type: type)
    guard var posted = try body.object("Job", goType: "api.Job") else {
      throw refusal(nil).map(APIFailure.init) ?? APIFailure("Job must be specified", status: 400)
    }
    func text(_ name: String) -> String { posted.member(ignoringCase: name)?.string ?? "" }
    func first(_ texts: String?...) -> String? { texts.compactMap(\.self).first { !$0.isEmpty } }

    // Precedence: query parameter, body, job. Jobs without a region also have `global`.
    let region = first(request.query.first("region"), try body.string("Region"), text("Region"))
    if let region, region != "global" {
      parameters.region = region
    } else {
      parameters.region = request.settings.region
    }
    parameters.namespace =
      first(request.query.first("namespace"), try body.string("Namespace"), text("Namespace")) ?? "default"
    id = posted.member(ignoringCase: "ID")?.string
    lacksPriority = posted.member(ignoringCase: "Priority")?.integer ?? 0 == 0
    let rejection = refusal(posted)
    posted["Region"] = .string(parameters.region)
    posted["Namespace"] = .string(parameters.namespace)
    self.parameters = parameters
    do throws(JobShapeError) {
      job = try Admission().submitted(posted).tree
    } catch {
      throw APIFailure(error.text, status: 400)
    }
    if let rejection { throw APIFailure(rejection) }
    payload = try job["Payload"]?.string.map { text throws(APIFailure) in try decodeBase64(text) }
  }

  /// Old leaders reject a job without a priority, so send 50, plus a flag that makes nomadd use its own default.
  func add(to request: inout Fields) {
    var bytes: [UInt8] = []
    pack(into: &bytes)
    request.add("Job", Encoded<Untyped>(bytes: bytes))
    if lacksPriority { request.add("LacksPriority", true) }
  }

  private func pack(into bytes: inout [UInt8]) {
    bytes.packMapHeader(job.members.count)
    for member in job.members {
      if member.name == "Payload" {
        bytes.pack("Payload" as StaticString)
        bytes.pack(raw: payload)
      } else {
        bytes.packMember(member)
      }
    }
  }
}

extension APIFailure {
  init(_ refusal: JobRejection) { self.init(refusal.text, status: refusal.status) }
}

/// Decodes a `[]byte` of a JSON body.
func decodeBase64(_ text: String) throws(APIFailure) -> [UInt8] {
  do throws(Base64Error) {
    return try Base64.decode(text)
  } catch {
    throw APIFailure("illegal base64 data at input byte \(error.offset)", status: 400)
  }
}
