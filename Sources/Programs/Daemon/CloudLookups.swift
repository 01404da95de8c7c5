import Base
import Cloud
import Configuration
import Reactor
import Runner
import Synchronization
import Wire
import Workload

/// Asks clouds for addresses on the thread pool: once at a time for each query, and as often as `CloudAnswer` allows.
final class CloudLookups {
  private final class Cancellation: Sendable {
    let isSet = Atomic(false)
  }

  private var answers: [CloudQuery: CloudAnswer] = [:]
  private var waiting: [CloudQuery: [(CloudAnswer) -> Void]] = [:]
  private let cancellation = Cancellation()

  /// Calls `completion` once, possibly before this returns.
  func lookUp(_ query: CloudQuery, on loop: Loop, _ completion: @escaping (CloudAnswer) -> Void) {
    if let answer = answers[query], answer.isFresh(at: loop.now) { return completion(answer) }
    waiting[query, default: []].append(completion)
    guard waiting[query]?.count == 1 else { return }
    loop.submitWork(in: .outside) { [cancellation] in
      let access = CloudAccess(within: .minutes(2)) { cancellation.isSet.load(ordering: .relaxed) }
      return Result { () throws(CloudFailure) in try query.addresses(access) }
    } completion: { [self] result in
      var answer = answers[query] ?? CloudAnswer()
      answer.record(result, at: loop.now)
      answers[query] = answer
      for completion in waiting.removeValue(forKey: query) ?? [] { completion(answer) }
    }
  }

  /// Ends each lookup after its current request, because the agent is stopping.
  func close() { cancellation.isSet.store(true, ordering: .relaxed) }
}

extension CloudAccess {
  /// A page of a thousand EC2 instances has about 8 MiB.
  private static let responseBytesMax = 32 << 20

  /// This host's environment and files, and `curl`. No request begins after `limit`.
  fileprivate init(within limit: Interval, isCancelled: @escaping () -> Bool = { false }) {
    let environment = ProcessEnvironment.all
    let end = Loop.monotonicNow() + limit
    self.init(variable: { environment[$0] ?? "" }, file: HostStatistics.read, now: Loop.wallNow()) {
      request throws(CloudFailure) in
      guard !isCancelled(), Loop.monotonicNow() < end else { throw CloudFailure("the time for the lookup is over") }
      return try Self.send(request)
    }
  }

  private static func send(_ request: CloudRequest) throws(CloudFailure) -> (status: Int, body: [UInt8]) {
    var options = CurlOptions()
    options.add("url", request.url)
    options.add("request", request.method)
    for header in request.headers { options.add("header", header) }
    if let form = request.form { options.add("data-raw", form) }
    if let signing = request.signing {
      options.add("aws-sigv4", "aws:amz:\(signing.region):ec2")
      options.add("user", signing.keyID + ":" + signing.secret)
    }
    if request.isMetadata { options.add("noproxy", "*") }
    options.add("connect-timeout", request.isMetadata ? "2" : "10")
    options.add("max-time", request.isMetadata ? "5" : "20")
    let command = [
      "curl", "--disable", "--silent", "--globoff", "--proto", "=http,https", "--write-out", "%{http_code}",
      "--config", "-",
    ]
    let call = ProgramCall(command, input: options.bytes, within: .seconds(30), outputBytesMax: responseBytesMax)
    // curl's own messages may quote its options, so only the exit code is read.
    switch call.exitCode {
    case 0: return (Int(String(decoding: call.output.suffix(3), as: UTF8.self)) ?? 0, call.output.dropLast(3))
    case nil: throw CloudFailure("curl has failed: \(call.errors)")
    case 5, 6: throw CloudFailure("its name, or that of the proxy, cannot be resolved")
    case 7: throw CloudFailure("it cannot be reached, or refuses the connection")
    case 28: throw CloudFailure("it does not answer in time")
    case 60, 77: throw CloudFailure("its certificate is not valid, or its CA is not among those of this system")
    case let code?: throw CloudFailure("curl has ended with status \(code); 'man curl' explains it")
    }
  }
}

extension AgentConfiguration {
  /// The attributes that a client gets from its cloud. On a host in a cloud this blocks, because a node that registered
  /// without them would lose the system jobs that ask for them. Elsewhere it only reads a few files of the kernel.
  func platformAttributes() -> (attributes: [NodeAttribute], warning: String?) {
    guard isClient else { return ([], nil) }
    let access = CloudAccess(within: .seconds(30))
    let denied = ["fingerprint.denylist", "fingerprint.blacklist"].flatMap { options[$0]?.optionList ?? [] }
    guard let cloud = CloudProvider.ofHost(access), !denied.contains("env_" + cloud.name) else { return ([], nil) }
    do { return (try cloud.attributes(access).map { NodeAttribute($0.name, $0.value) }, nil) } catch {
      let remedy = "restart the agent to try again, or add env_\(cloud.name) to the option fingerprint.denylist"
      return ([], "this node has no platform.\(cloud.name) attributes: \(error); \(remedy)")
    }
  }
}
