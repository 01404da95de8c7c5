import Base
import Compose
import HTTP

/// Takes a job's stored secrets out of what its tasks have printed. A command shows such lines unasked, and often in a
/// pipeline's log, which more people read than the task's own.
struct SecretMask {
  /// The longest first, so that none leaves a part of another.
  private let forms: [String]

  /// A shorter value would be found everywhere.
  private static let shortestBytes = 4
  /// A shorter line of a file is likelier its syntax than its secret.
  private static let shortestLineBytes = 12

  init(values: [String]) {
    let all = values.flatMap { value -> [String] in
      let lines = value.split(whereSeparator: \.isNewline).map { String($0).trimmed() }
      let own = lines.count > 1 ? lines.filter { $0.utf8.count >= Self.shortestLineBytes } : lines
      return (own + value.passwordsInURLs).filter { $0.utf8.count >= Self.shortestBytes }
        .flatMap { [$0, $0.percentEncoded(), String($0.quoted.dropFirst().dropLast())] }
    }
    forms = Set(all).sorted { ($0.utf8.count, $0) > ($1.utf8.count, $1) }
  }

  /// `client` must have the job's namespace. Whoever may not read the job's variable gets the lines as its logs have
  /// them, which that reader may see anyway.
  init(of job: String, _ client: APIClient) throws(ClientError) {
    // The launches of a periodic job read the variable of their parent.
    let path = "/v1/var/nomad/jobs/" + String(job.prefix { $0 != "/" }).percentEncoded()
    let response = try client.sendUnchecked("GET", path)
    guard response.status < 500 else { throw ClientError(response) }
    let items = response.status == 200 ? try client.json(response)["Items"]?.object?.members : nil
    self.init(values: (items ?? []).compactMap(\.value.string))
  }

  func applied(to line: String) -> String {
    // No value is looked for in the word that has replaced another.
    var parts = [line]
    for form in forms { parts = parts.flatMap { $0.parts(separatedBy: form) } }
    return parts.joined(separator: "[redacted]")
  }
}
