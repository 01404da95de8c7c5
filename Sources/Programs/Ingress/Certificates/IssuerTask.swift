import APIClient
import Base
import Crypto
import Descriptors
import HTTP
import IngressRecords
import Workload

/// `nomad ingress issuer`: the I/O layer of `IssuerMachine`.
package struct IssuerTask {
  /// The pause after a failure, and the least between two rounds.
  private static let retryMilliseconds = 2000, pauseMilliseconds = 50
  /// For so many rounds after a change of the catalog, proxies that lack it are asked again at once.
  private static let eagerRoundsMax = 30

  private let client: IngressClient
  private let spool: OrderSpool
  private let allocationID: String
  private let call: any IngressCall
  private var catalog: CatalogReader
  private var proxies: ProxyReader
  private var outcome = OutcomeMachine()
  private var heartbeat = IssuerHeartbeat()
  private var advice: RenewalAdvice = RenewalAdvice()
  /// Nil until the stored report has been read.
  private var traffic: TrafficMachine?
  private var countedAt: Int64 = 0
  private var eagerRoundsLeft = 0
  /// The settings and the claims of the last round that has asked the proxies.
  private var lastRound: (settings: IngressSettings, claims: [NameClaim])?
  /// The records as last read, by folder and path. One is read again when the list shows another index.
  private var cache: [String: [String: CertificateRecord]] = [:]

  /// `directory` is that of the `OrderSpool`.
  package init(_ client: IngressClient, directory: String, allocationID: String, _ call: any IngressCall) {
    self.client = client
    spool = OrderSpool(directory: directory)
    self.allocationID = allocationID
    self.call = call
    catalog = CatalogReader(client)
    proxies = ProxyReader(transport: call.transport)
  }

  package mutating func run() -> Never {
    var log = FailureLog(call: call)
    var reportLog = FailureLog(call: call)
    var trafficLog = FailureLog(call: call)
    while true {
      var hasActed = false
      log.attempt("Nothing is ordered until this error is resolved") { hasActed = try step() }
      if let error = log.last { reportLog.attempt("The status cannot show that error") { try publish(error) } }
      if lastRound != nil, abs(call.unixSeconds - countedAt) >= TrafficMachine.intervalSeconds {
        trafficLog.attempt("Some requests are not counted") { try countRequests() }
      }
      if hasActed { continue }
      call.pause(milliseconds: log.last == nil ? Self.pauseMilliseconds : Self.retryMilliseconds)
      if log.last == nil, eagerRoundsLeft == 0 { client.awaitCatalog(after: catalog.index, call) }
    }
  }

  /// Performs the machine's next directive and returns true, or else publishes the report.
  private mutating func step() throws -> Bool {
    let stored = try client.read(IngressClient.Path.settings)
    let settings = try IngressSettings(items: stored.items)
    var machine = IssuerMachine(
      settings: settings, claims: try claims(settings), records: try records(in: IngressClient.Path.certificates),
      live: try records(in: IngressClient.Path.live), orders: try spool.read())
    let now = call.unixSeconds
    if case .draft = machine.next(at: now) { machine.obstacle = try obstacle(settings) }
    if let directive = machine.next(at: now) {
      try perform(directive, of: machine, at: now)
      return true
    }
    let statuses = try statuses(of: machine, at: now)
    if heartbeat.catalogIndex != catalog.index { eagerRoundsLeft = Self.eagerRoundsMax }
    let isLoading = statuses.contains { !$0.isRouted && !$0.claim.routers.isEmpty }
    eagerRoundsLeft = isLoading ? max(0, eagerRoundsLeft - 1) : 0
    let report = NameStatus.report(of: statuses).text
    try client.update(
      IngressClient.Path.status, to: ["report": report, "issuer": allocationID, "settings_index": stored.index])
    if heartbeat.catalogIndex != catalog.index || abs(now - heartbeat.time) >= IssuerHeartbeat.intervalSeconds {
      let next = IssuerHeartbeat(catalogIndex: catalog.index, time: now)
      try client.update(IngressClient.Path.heartbeat, to: next.items)
      heartbeat = next
    }
    return try followAdvice(for: machine, at: now)
  }

  /// Asks the CA about one certificate, if that is due. Returns whether it has asked.
  private mutating func followAdvice(for machine: IssuerMachine, at now: Int64) throws -> Bool {
    guard var record: CertificateRecord = advice.next(of: machine, at: now) else { return false }
    do {
      record.isRenewalRequested = try advice.ask(about: record, at: now) { [call] in try Self.get($0, call) }
    } catch {
      call.printError("The CA has not said when to renew \(record.name): \(FailureLog.text(of: error))")
    }
    guard record.isRenewalRequested else { return true }
    try store(record)
    call.printResult("The CA wants the certificate for \(record.name) replaced.")
    return true
  }

  private static func get(_ url: String, _ call: any IngressCall) throws -> HTTPResponse {
    guard url.hasPrefix("https://"), url.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
      throw ClientError(text: "\(url.quoted) is no address with HTTPS")
    }
    var tls: CommandTLS = CommandTLS()
    if let path: String = call.environment("ACME_CA") {
      tls.authorities = try Certificate.all(inPEM: String(decoding: readFile(path), as: UTF8.self))
    }
    var authority: APIClient = APIClient(address: try Address(url), transport: call.transport, tls: tls)
    authority.timeouts = RequestTimeouts(connect: 5, read: 5)
    let path: String = String(url.trimmingPrefix("https://").drop { $0 != "/" })
    return try authority.send("GET", path.isEmpty ? "/" : path)
  }

  private mutating func claims(_ settings: IngressSettings) throws -> [NameClaim] {
    // The namespaces without a domain are read too, so that their services are told why they have no route.
    let namespaces = try client.api.list("/v1/namespaces", of: NamespaceView.self).map(\.name)
    catalog.proxies = try client.allProxies()
    try catalog.update(namespaces, settings, at: call.unixSeconds)
    var failures: [String: IngressProblem] = [:]
    for namespace in settings.namespaces {
      guard let entry = catalog.entries[namespace], entry.failure == nil else { continue }
      do {
        try storeOwners(of: entry.routes, in: namespace)
      } catch {
        failures[namespace] = IngressProblem(
          "The owners of its rules cannot be stored (\(FailureLog.text(of: error))).",
          forOperator: "If this lasts, repeat 'nomad ingress init'.")
      }
    }
    // Read again the namespaces whose owners have changed, so that the report does not refuse a service because of an
    // owner that was just removed.
    try catalog.update(namespaces, settings, at: call.unixSeconds)
    return catalog.entries.sortedByKey.flatMap { namespace, entry -> [NameClaim] in
      guard let failure = entry.failure ?? failures[namespace] else { return entry.routes.claims }
      return entry.routes.claims + [NameClaim(namespace: namespace, job: "", service: "", decision: .refused(failure))]
    }
  }

  private mutating func storeOwners(of routes: NamespaceRoutes, in namespace: String) throws {
    var current = routes.owners
    for (job, absent) in Dictionary(grouping: routes.absentOwners, by: \.value.job) {
      let query: [Parameter] = [("namespace", namespace), ("prefix", job), ("per_page", "1")]
      let listed = try client.api.list("/v1/jobs", query, of: JobView.self).first { $0.id == job }
      var fetched: JobView?
      let definition = { [api = client.api] () throws -> JobView? in
        if fetched == nil {
          fetched = try api.get("/v1/job/" + job.percentEncoded(), [("namespace", namespace)], as: JobView.self)
        }
        return fetched
      }
      for (key, owner) in absent where try owner.hasLeft(listed, definition: definition) { current.byKey[key] = nil }
    }
    let items = current.items
    guard items != routes.storedOwners.items else { return }
    try client.update(RuleOwners.path(of: namespace), to: items)
    catalog.invalidate(namespace)
  }

  private mutating func statuses(of machine: IssuerMachine, at now: Int64) throws -> [NameStatus] {
    var machine = machine
    let running = try client.instances(of: .ingress)
    // Prefer the ports of a running proxy, because the job may have been edited or reverted since `init` stored the
    // settings.
    if let proxy = running.first, let httpsPort = proxy.httpsPort {
      machine.settings.httpPort = Int(proxy.port)
      machine.settings.httpsPort = httpsPort
    }
    let intended = machine.statuses(at: now)
    proxies.update(running, of: catalog.proxies, expecting: intended, machine.settings, at: now)
    lastRound = (machine.settings, machine.claims)
    return outcome.confirm(intended, with: proxies.states, try reachability(machine.settings), at: now)
  }

  /// Reads the proxies' metrics. This goes on while the servers are away, and a later report then has those minutes.
  private mutating func countRequests() throws {
    guard let (settings, claims) = lastRound else { return }
    countedAt = call.unixSeconds
    if traffic == nil {
      let stored = try client.read(IngressClient.Path.traffic).items["report"].flatMap { TrafficReport($0) }
      traffic = TrafficMachine(resuming: stored ?? TrafficReport(), at: countedAt)
    }
    var jobs: [String: JobKey] = [:]
    for claim in claims {
      if case .refused = claim.decision { continue }
      jobs[settings.label(ofJob: claim.job, in: claim.namespace)] = JobKey(namespace: claim.namespace, id: claim.job)
    }
    var readings: [String: ProxyMetrics?] = [:]
    var failure: (any Error)?
    for proxy in catalog.proxies {
      var metrics: ProxyMetrics?
      do { metrics = try proxies.metrics(of: proxy, settings) } catch { failure = error }
      readings.updateValue(metrics, forKey: proxy.address)
    }
    if let report = traffic?.update(readings, jobs: jobs, at: countedAt) {
      try client.update(IngressClient.Path.traffic, to: ["report": report.text])
    }
    if let failure { throw failure }
  }

  /// Reads what the proxies cannot reach, and deletes what former proxies have left.
  private func reachability(_ settings: IngressSettings) throws -> Reachability {
    var found = Reachability(proxies: catalog.proxies, privateRange: settings.privateRange)
    let folder = IngressClient.Path.unreachable
    for stub in try client.api.list("/v1/vars", [("prefix", folder)], of: VariableView.self) {
      if let proxy = catalog.proxies.first(where: { folder + $0.allocID == stub.path }) {
        found.failures[proxy.allocID] = try client.read(stub.path).items
      } else {
        try client.update(stub.path, to: [:])
      }
    }
    return found
  }

  /// Marks the last report as outdated. The next report replaces the mark.
  private func publish(_ error: String) throws {
    var items = try client.read(IngressClient.Path.status).items
    items["error"] = String(error.prefix(300))
    try client.update(IngressClient.Path.status, to: items)
  }

  private func perform(_ directive: IssuerMachine.Directive, of machine: IssuerMachine, at now: Int64) throws {
    switch directive {
    case .draft(let record):
      let id = call.secretBytes(8).hexadecimal
      let (key, request) = try Self.request(for: record)
      try spool.draft(id, request: request.der)
      try store(machine.beginning(id, of: record, key: key.pem, at: now))
      call.printResult("The order \(id) asks for \(record.name).")
    case .submit(let order): try spool.submit(order)
    case .store(let record):
      try store(record)
      call.printResult(record.failure?.description ?? "The certificate for \(record.name) is stored.")
    case .discard(let order): try spool.discard(order)
    case .load(let copy):
      try client.write(copy.items.filter { ["crt", "key"].contains($0.key) }, to: copy.livePath, at: copy.index)
    case .unload(let copy): try client.delete(copy.livePath, at: copy.index)
    case .delete(let record):
      try client.delete(record.path, at: record.index)
      call.printResult("The unused record of \(record.name) is deleted.")
    }
  }

  /// Signs a request with the record's next key, or with a new key if that one is missing or damaged.
  private static func request(for record: CertificateRecord) throws -> (PrivateKey, CertificateRequest) {
    if let pem = record.nextKey, let key = try? PrivateKey(pem: pem),
      let request = try? CertificateRequest(for: key, host: record.name)
    {
      return (key, request)
    }
    let key = try PrivateKey.generate()
    return (key, try CertificateRequest(for: key, host: record.name))
  }

  private func store(_ record: CertificateRecord) throws {
    try client.write(record.items, to: record.path, at: record.index)
  }

  private mutating func records(in folder: String) throws -> [String: CertificateRecord] {
    var current: [String: CertificateRecord] = [:]
    for stub in try client.api.list("/v1/vars", [("prefix", folder)], of: VariableView.self) {
      let cached = cache[folder]?[stub.path]
      let isCurrent = cached?.index == stub.modifyIndex
      current[stub.path] = isCurrent ? cached : CertificateRecord(path: stub.path, try client.read(stub.path))
    }
    cache[folder] = current
    return Dictionary(current.values.map { ($0.name, $0) }) { first, _ in first }
  }

  /// Returns why no order may start now, if there is a reason. `init` changes the settings before it replaces this job,
  /// so orders wait until the two agree. Otherwise lego would send them to the former ACME server.
  private func obstacle(_ settings: IngressSettings) throws -> IngressProblem? {
    guard call.environment("ACME_SETUP") == settings.acmeSetup else {
      return IngressProblem(
        "The order waits until the job certificates has the new ACME settings.",
        forOperator: "If this lasts, repeat 'nomad ingress init'.")
    }
    return settings.usesDNSChallenge ? nil : try challengeObstacle()
  }

  /// Asks each healthy proxy whether it sends challenges here. One that does not answer may be on a lost host, and
  /// must not hold up renewals.
  private func challengeObstacle() throws -> IngressProblem? {
    let statuses = try client.instances(of: .ingress).compactMap { proxy in
      let probe = APIClient(address: try Address("http://\(proxy.urlHost):\(proxy.port)"), transport: call.transport)
      return try? probe.withShortTimeouts.sendUnchecked("GET", ProxyCatalog.readyPath(forIssuer: allocationID)).status
    }
    guard Set(statuses) != [200] else { return nil }
    return IngressProblem(
      "The order waits until the proxies send challenges to the issuer.",
      forOperator: "If this lasts, check the job ingress, and that the hosts reach each other.")
  }
}
