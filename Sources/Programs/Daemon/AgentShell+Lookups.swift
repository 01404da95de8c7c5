import Agent
import Base
import Durable
import Reactor
import Server

/// Performs a server's lookups outside the cluster: the ACL bootstrap reset file, and requests to issuers of JWTs and
/// to Consul.
extension AgentShell {
  func lookUp(_ lookup: Lookup) {
    switch lookup {
    case .bootstrapReset:
      perform(lookup) { [directory = configuration.serverDirectory] in
        Result { try directory.flatMap { try SmallFile($0 + "/acl-bootstrap-reset").read() } ?? [] }
          .mapError { RPCErrorMessage("\($0)") }
      }
    case .document(let url, let authorities):
      perform(lookup) {
        LookupRequest.fetch(url, trusting: authorities, ["--fail", "--location", "--max-redirs", "5"])
      }
    case .exchange(let exchange): perform(lookup) { exchange.perform(LookupRequest.send) }
    case .gateways(let entries):
      writeToConsul(entries.bodies[...]) { [unowned self] in agent.lookedUp(lookup, $0, at: loop.moment) }
    }
  }

  private func perform(_ lookup: Lookup, _ work: @escaping @Sendable () -> Lookup.Answer) {
    loop.submitWork(in: .outside, work) { [unowned self] in agent.lookedUp(lookup, $0, at: loop.moment) }
  }
}

/// The requests of lookups to other servers. They block.
private enum LookupRequest {
  static func send(_ call: CodeExchange.Call) throws(RPCErrorMessage) -> (status: Int, body: [UInt8]) {
    var secrets = CurlOptions()
    if let authorization = call.authorization { secrets.add("header", "Authorization: " + authorization) }
    if let form = call.form { secrets.add("data-raw", form) }
    let flags = ["--header", "Accept: application/json", "--write-out", "%{http_code}"]
    let output = try fetch(call.url, trusting: call.authorities, flags, secrets: secrets).get()
    return (Int(String(decoding: output.suffix(3), as: UTF8.self)) ?? 0, output.dropLast(3))
  }

  /// Fetches with `curl`, as for artifacts: it handles proxies and redirects, and the agent need not link its
  /// libraries. The URL may hold a password or a signature, and any user can read a command line, so the URL goes to
  /// standard input.
  static func fetch(
    _ url: String, trusting authorities: String, _ flags: [String], secrets: CurlOptions = CurlOptions()
  ) -> Lookup.Answer {
    guard url.utf8.allSatisfy({ $0 >= 0x20 }) else {
      return .failure(RPCErrorMessage("the URL has a control character"))
    }
    var request = secrets
    request.add("url", url)
    let file: MemoryFile
    do { file = try MemoryFile(Array(authorities.utf8)) } catch { return .failure(RPCErrorMessage("\(error)")) }
    var command = [
      "curl", "--disable", "--silent", "--show-error", "--globoff", "--proto", "=http,https", "--proto-redir", "=https",
      "--max-time", "8", "--config", "-",
    ]
    // Trust only the given CAs, by replacing the system's CA directory with a path that has no certificates.
    if !authorities.isEmpty { command += ["--cacert", MemoryFile.path(at: 0), "--capath", "/dev/null"] }
    let call = ProgramCall(
      command + flags, input: request.bytes, within: .seconds(10), outputBytesMax: 256 << 10, files: [file])
    return call.isSuccess ? .success(call.output) : .failure(RPCErrorMessage(String(call.errors.prefix { $0 != "\n" })))
  }
}
