import JSON

extension Admission {
  /// Why a registration is rejected before validation; `name` is the identifier in the path, if there is one. `job` is
  /// what the body has under `Job`.
  public static func refusal(ofRegistering job: JSONObject?, at name: String? = nil) -> JobRejection? {
    func refusal(_ text: String) -> JobRejection { JobRejection(text, status: 400) }
    guard let job else { return refusal("Job must be specified") }
    guard let id = job.member(ignoringCase: "ID")?.string else { return refusal("Job ID hasn't been provided") }
    if let name, name != id { return refusal("Job ID does not match name") }
    let isSystem = job.member(ignoringCase: "Type") == "system"
    let groups = job.member(ignoringCase: "TaskGroups")?.array ?? []
    let isScaled = groups.contains { $0.object?.member(ignoringCase: "Scaling")?.isNull == false }
    return isSystem && isScaled ? refusal("Task groups with job type system do not support scaling blocks") : nil
  }
}
