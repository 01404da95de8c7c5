import Foundation
import HTTP

/// A temporary folder with a checkout `shop`, and a cluster that has no variables but those in `agent.answers`.
final class DeployedFolder {
  let root = NSTemporaryDirectory() + "/deploy-\(UUID().uuidString)"
  let agent = ScriptedAgent([:])
  /// The bodies of all requests.
  private(set) var sent = ""
  /// What the servers find in each plan.
  var risks: JSONValue?

  /// The paths of `files` start at `root`.
  init(_ files: [String: String]) throws {
    for (path, text) in files { try write(Array(text.utf8), to: path) }
    agent.respond = { [unowned self] request in
      sent += String(decoding: request.body ?? [], as: UTF8.self)
      if let risks, request.target.contains("/plan") {
        return HTTPResponse(status: 200, headers: [], body: Array(JSONValue.object(["Risks": risks]).text().utf8))
      }
      let isUnknown = request.target.hasPrefix("/v1/var/") && agent.answers[request.target] == nil
      return request.method == "GET" && isUnknown ? HTTPResponse(status: 404) : nil
    }
  }

  deinit { try? FileManager.default.removeItem(atPath: root) }

  func write(_ bytes: [UInt8], to path: String, mode: Int = 0o644) throws {
    let file = URL(fileURLWithPath: root + "/" + path)
    try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
    try Data(bytes).write(to: file)
    try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: file.path)
  }

  /// Returns the exit code of `nomad deploy`. `paths` start at the checkout.
  @discardableResult
  func deploy(_ options: String = "", paths: [String] = [""]) -> Int32 {
    agent.run("deploy \(options) " + paths.map { "\(root)/shop/\($0)" }.joined(separator: " "))
  }
}
