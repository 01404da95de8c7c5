import Base
import Client
import Crypto
import HTTP
import Reactor
import Wire

/// Carries the calls of tasks to Vault, each on a connection of its own, and fingerprints it.
public final class VaultConnection {
  private typealias Completion = (VaultReply) -> Void

  private let loop: Loop
  private let settings: VaultSettings
  private let address: VaultAddress
  private var context: TLSContext?
  private var queue: [(call: VaultCall, since: Instant, completion: Completion)] = []
  private var running = 0
  private var requests: [ObjectIdentifier: EngineRequest] = [:]
  /// Addresses of Vault's name that have not answered. The others are tried first.
  private var avoided: Set<IPAddress> = []
  private var timer: DelayedCall?
  private var isStarting = false
  private var isClosed = false

  private static let maximumRunning = 128
  /// For an answer, and once more for the wait in the queue.
  private static let timeout = Interval.seconds(30)
  private static let maximumAnswerBytes = 4 << 20

  /// Throws a sentence if the address, or a file that the settings name, is unusable.
  public init(_ settings: VaultSettings, on loop: Loop) throws(TaskFailure) {
    guard let address = VaultAddress(settings.address) else { throw TaskFailure(.setup, "vault.address is not a URL") }
    (self.loop, self.settings, self.address) = (loop, settings, address)
    try readCertificates()
  }

  /// Reads the files of the settings again, for the calls from now on. If it throws, nothing has changed.
  public func readCertificates() throws(TaskFailure) {
    guard address.usesTLS else { return }
    var authorities: [Certificate]? = settings.verifiesCertificate ? nil : []
    if !settings.caFile.isEmpty {
      authorities = try Self.read("ca_file", settings.caFile, Certificate.all(inPEM:))
    } else if !settings.caDirectory.isEmpty {
      let paths = FileTree.names(in: settings.caDirectory).map { "\(settings.caDirectory)/\($0)" }
      authorities = []
      for path in paths.isEmpty ? [settings.caDirectory] : paths.filter({ !FileTree.isDirectory($0) }) {
        authorities? += try Self.read("ca_path", path, Certificate.all(inPEM:))
      }
    }
    var credentials: TLSContext.Credentials?
    if !settings.certFile.isEmpty || !settings.keyFile.isEmpty {
      credentials = TLSContext.Credentials(
        chain: try Self.read("cert_file", settings.certFile, Certificate.all(inPEM:)),
        key: try Self.read("key_file", settings.keyFile, PrivateKey.init(pem:)))
      guard credentials != nil else {
        throw TaskFailure(
          .setup, "vault.key_file is not the key of vault.cert_file; name two files that belong together")
      }
    }
    do throws(CryptoError) { context = try TLSContext(trusting: authorities, showing: credentials) } catch {
      throw TaskFailure(.setup, "vault: \(error)")
    }
  }

  /// Asks every two seconds until Vault is there and unsealed. `found` gets the node's attributes for each answer, and
  /// `warn` the reason if there is none.
  public func fingerprint(found: @escaping ([NodeAttribute]) -> Void, warn: @escaping (String) -> Void) {
    perform(VaultCall("sys/seal-status")) { [self] reply in
      if let version = reply.body["version"]?.string {
        let cluster = ["cluster_id", "cluster_name"].compactMap { name in
          reply.body[name]?.string.map { NodeAttribute("vault." + name, $0) }
        }
        let number = String(version.trimmingPrefix("Vault ").trimmingPrefix("v"))
        found([NodeAttribute("vault.accessible", "true"), NodeAttribute("vault.version", number)] + cluster)
      } else {
        warn(reply.problem)
      }
      guard reply.body["sealed"]?.bool != false else { return }
      timer = DelayedCall(on: loop, after: .seconds(2)) { [weak self] in self?.fingerprint(found: found, warn: warn) }
    }
  }

  func perform(_ call: VaultCall, completion: @escaping (VaultReply) -> Void) {
    queue.append((call, loop.now, completion))
    startCalls()
  }

  /// No completion follows.
  func close() {
    (isClosed, queue) = (true, [])
    timer?.cancel()
    for request in requests.values { request.cancel() }
    requests = [:]
  }

  private func startCalls() {
    // A call can fail at once.
    guard !isStarting else { return }
    isStarting = true
    defer { isStarting = false }
    while running < Self.maximumRunning, !queue.isEmpty {
      let (call, since, completion) = queue.removeFirst()
      guard loop.now - since < Self.timeout else {
        completion(VaultReply(failure: "\(settings.address) is too slow for the calls of this client"))
        continue
      }
      running += 1
      send(call, to: address, target: "\(address.path)/v1/\(call.path)") { [self] in
        running -= 1
        completion($0)
        startCalls()
      }
    }
  }

  private func send(_ call: VaultCall, to vault: VaultAddress, target: String, _ completion: @escaping Completion) {
    guard let port = vault.port else { return send(call, to: vault, at: vault.host, target: target, completion) }
    if let host = IPAddress(vault.host) {
      return send(call, to: vault, at: "\(SocketAddress(host, port: port))", target: target, completion)
    }
    loop.resolve(vault.host) { [self] result in
      guard !isClosed else { return }
      let hosts = (try? result.get()) ?? []
      if hosts.allSatisfy(avoided.contains) { avoided.subtract(hosts) }
      guard let host = hosts.first(where: { !avoided.contains($0) }) else {
        return completion(VaultReply(failure: "the name \(vault.host) has no address"))
      }
      send(call, to: vault, at: "\(SocketAddress(host, port: port))", target: target) { [self] in
        if $0.status == 0 || $0.status == 503, avoided.count < Loop.maximumResolvedAddresses { avoided.insert(host) }
        completion($0)
      }
    }
  }

  private func send(
    _ call: VaultCall, to vault: VaultAddress, at socket: String, target: String, _ completion: @escaping Completion
  ) {
    var headers = [HTTPHeader("Connection", "close"), HTTPHeader("X-Vault-Request", "true")]
    if !call.token.isEmpty { headers.append(HTTPHeader("X-Vault-Token", call.token)) }
    if !settings.namespace.isEmpty { headers.append(HTTPHeader("X-Vault-Namespace", settings.namespace)) }
    var key: ObjectIdentifier?
    let request = EngineRequest(on: loop, maximumBodyBytes: Self.maximumAnswerBytes, stream: nil) { [self] result in
      if let key { requests[key] = nil }
      guard case .success(let response) = result else {
        return completion(VaultReply(failure: "no answer from \(settings.address): \(result.failure?.text ?? "")"))
      }
      // A standby that does not forward names the active node. One such step is taken, and never out of TLS.
      let location = response.headers.first { $0.name.lowercased() == "location" }.flatMap { VaultAddress($0.value) }
      if response.status == 307, vault == address, let next = location, next != address, next.port != nil,
        next.usesTLS == vault.usesTLS
      {
        return send(call, to: next, target: next.path, completion)
      }
      completion(VaultReply(status: response.status, body: result.json ?? .null))
    }
    key = ObjectIdentifier(request)
    requests[ObjectIdentifier(request)] = request
    request.acceptsAnyStatus = true
    let name = settings.serverName.isEmpty ? vault.host : settings.serverName
    let handshake = TLSHandshake.dialHost(name: name, verifies: settings.verifiesCertificate, offering: nil)
    let bytes = HTTPClient.request(
      call.body == .none ? "GET" : "PUT", target, host: vault.authority, headers: headers,
      body: call.body?.serialized ?? [])
    request.begin(socket, bytes, within: Self.timeout, securing: context.map { (handshake, $0) })
  }

  private static func read<Value>(
    _ setting: String, _ path: String, _ parse: (String) throws(CryptoError) -> Value
  ) throws(TaskFailure) -> Value {
    let place = "vault.\(setting) \(path.quoted)"
    guard let text = FileBytes.read(path, maximum: 4 << 20) else {
      throw TaskFailure(.setup, "\(place) cannot be read; name a PEM file")
    }
    do throws(CryptoError) { return try parse(text) } catch {
      throw TaskFailure(.setup, "\(place): \(error); name a PEM file")
    }
  }
}
