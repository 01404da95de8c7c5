import APIClient
import Base
import Crypto
import HTTP
import IngressRecords
import Testing

@testable import Ingress

@Suite struct IssuerMachineTests {
  private static let name = "shop.example.com"
  private static let start: Int64 = 1_800_000_000
  private static let day: Int64 = 86400

  /// A store with check-and-set, a CA that counts orders, and the spools of two issuers.
  private struct World {
    var settings: IngressSettings
    var names = [name]
    var records: [String: CertificateRecord] = [:]
    var live: [String: CertificateRecord] = [:]
    var spools: [[String: OrderSpool.State]] = [[:], [:]]
    var keys: [String: PrivateKey] = [:]
    var now = start
    var clockError: Int64 = 0
    /// lego's log if the CA refuses.
    var refusal: String?
    var orderCount = 0
    var index = 0
    let authority: CertificateAuthority

    init() throws {
      settings = IngressSettings(domains: [try AllowedDomain("example.com")], acmeServer: "https://ca")
      authority = try CertificateAuthority.create(from: WallTime(unixNanoseconds: 0), for: .hours(24 * 365 * 100))
    }

    var status: NameStatus { machine().statuses(at: now + clockError)[0] }

    func machine(_ issuer: Int = 0) -> IssuerMachine {
      let claims = names.map { name in
        NameClaim(
          name: name, namespace: "default", job: "web", service: "web",
          decision: .https(certificate: settings.certificateName(of: name)))
      }
      return IssuerMachine(settings: settings, claims: claims, records: records, live: live, orders: spools[issuer])
    }

    mutating func store(_ record: CertificateRecord) {
      guard records[record.name]?.index ?? "0" == record.index else { return }
      index += 1
      records[record.name] = CertificateRecord(path: record.path, .init(items: record.items, index: "\(index)"))
    }

    /// Stores a certificate as an operator does.
    mutating func put(_ name: String, for names: String..., validAfter seconds: Int64 = 0) throws {
      let key = try PrivateKey.generate()
      let certificate = try authority.issue(
        to: key.publicKey, names: names, from: WallTime(unixNanoseconds: (now + seconds) * 1_000_000_000),
        for: .hours(24 * 90))
      records[name] = CertificateRecord(name: name, pair: .init(chain: certificate.pem, key: key.pem, for: name))
    }

    mutating func step(_ machine: IssuerMachine, of issuer: Int = 0, losesWrite: Bool = false) throws {
      switch machine.next(at: now + clockError) {
      case .draft(let record):
        let id = "order\(keys.count)"
        let key = try record.nextKey.map { try PrivateKey(pem: $0) } ?? PrivateKey.generate()
        keys[id] = key
        spools[issuer][id] = .drafted
        if !losesWrite { store(machine.beginning(id, of: record, key: key.pem, at: now + clockError)) }
      case .submit(let id):
        orderCount += 1
        let certificate = try authority.issue(
          to: #require(keys[id]).publicKey, names: [name],
          from: WallTime(unixNanoseconds: now * 1_000_000_000), for: .hours(24 * 90))
        spools[issuer][id] = .finished(chain: refusal == nil ? certificate.pem : "", log: refusal ?? "")
      case .store(let record): if !losesWrite { store(record) }
      case .discard(let id): spools[issuer][id] = nil
      case .delete(let record): records[record.name] = nil
      case .load(let copy): if !losesWrite { live[copy.name] = copy }
      case .unload(let copy): live[copy.name] = nil
      case nil: break
      }
    }

    mutating func run(steps: Int = 10, of issuer: Int = 0, after seconds: Int64 = 0) throws {
      now += seconds
      for _ in 0..<steps { try step(machine(issuer), of: issuer) }
    }
  }

  @Test func `a name is ordered once, and again with a new key after two thirds of its life`() throws {
    var world = try World()
    #expect(world.status.state == .pending)
    try world.run()
    let key = world.records[Self.name]?.pair?.key
    try world.run(after: 59 * Self.day)
    #expect(world.orderCount == 1)
    try world.run(after: Self.day)
    #expect(world.orderCount == 2)
    #expect(world.status.state == .valid)
    #expect(world.records[Self.name]?.pair?.key != key)
  }

  /// Each issuer reads, and acts later on what it has read. Half of all writes fail.
  @Test(arguments: 1...40 as ClosedRange<UInt64>)
  func `two issuers with failing writes place one order`(seed: UInt64) throws {
    var random = RandomSource(seed: seed)
    var world = try World()
    var views = [world.machine(0), world.machine(1)]
    for _ in 0..<12 {
      let issuer = Int.random(in: 0...1, using: &random)
      try world.step(views[issuer], of: issuer, losesWrite: Bool.random(using: &random))
      views[issuer] = world.machine(issuer)
    }
    for issuer in 0...1 { try world.run(of: issuer) }
    #expect(world.orderCount == 1)
    #expect(world.status.state == .valid)
    #expect(world.spools == [[:], [:]])
  }

  @Test func `the order of a lost host is repeated only after the delay, and its late result is used`() throws {
    var world = try World()
    try world.run(steps: 2, of: 1)
    try world.run(after: IssuerMachine.uncertaintyDelaySeconds - 1)
    #expect(world.orderCount == 1)
    #expect(world.status.problem == .lostOrder(for: Self.name))
    world.refusal = "urn:ietf:params:acme:error:rateLimited :: too many"
    try world.run(after: 1)
    try world.run(of: 1)
    #expect(world.orderCount == 2)
    #expect(world.status.state == .valid)
  }

  /// The message is in the form of Boulder's `ratelimits/limiter.go` (v0.20260804.0). `start` is 2027-01-15T08:00:00Z.
  @Test(arguments: [("2027-01-16 18:00:00", 122_401), ("2027-01-15 08:00:01", 30), ("2099-01-01 00:00:00", 691_200)])
  func `a rate limit is waited out as the CA says, while other names go on`(end: String, seconds: Int64) throws {
    var world = try World()
    world.refusal = "urn:ietf:params:acme:error:rateLimited :: too many certificates, retry after \(end) UTC: see there"
    try world.run()
    #expect(world.status.state == .failed && world.status.retryAt == Self.start + seconds)
    world.names.append("other.example.com")
    #expect(world.machine().next(at: world.now) == .draft(CertificateRecord(name: "other.example.com")))
    world.names.removeLast()
    try world.run(after: seconds - 1)
    #expect(world.orderCount == 1)
    try world.run(after: 1)
    #expect(world.orderCount == 2 && world.records[Self.name]?.attempts == 1)
  }

  @Test func `an exhausted quota of sslip_io is answered with the other service`() {
    let log = "urn:ietf:params:acme:error:rateLimited :: too many certificates"
    let remedy = OrderFailure(log: log, name: "1-2-3-4.sslip.io", usesDNSChallenge: false).problem.remedy
    #expect(remedy.contains("-domain nip.io") && remedy.contains("1-2-3-4.nip.io"))
  }

  /// The answers are in the form of RFC 9773, sections 3 and 4.2.
  @Test func `the CA is asked about renewals as often as it says, and its window counts`() throws {
    var world = try World()
    try world.run()
    var advice = RenewalAdvice()
    func ask(after seconds: Int64, window day: String) throws -> Bool? {
      world.now += seconds
      guard let record = advice.next(of: world.machine(), at: world.now) else { return nil }
      return try advice.ask(about: record, at: world.now) { url in
        let body =
          url == "https://ca"
          ? #"{"renewalInfo":"https://ca/info"}"#
          : #"{"suggestedWindow":{"start":"\#(day)T00:00:00Z","end":"\#(day)T01:00:00Z"}}"#
        return HTTPResponse(status: 200, headers: [HTTPHeader("retry-after", "3600")], body: Array(body.utf8))
      }
    }
    #expect(try ask(after: 0, window: "2027-03-15") == false)
    #expect(try ask(after: 3599, window: "2027-01-01") == nil)
    #expect(try ask(after: 1, window: "2027-01-01") == true)
    #expect(try ask(after: 3600, window: "2027-01-01") == nil)
    #expect(throws: ClientError.self) { try ask(after: 6 * 3600, window: "never") }
    #expect(try ask(after: 3600, window: "2027-01-01") == nil)
  }

  @Test func `a refused name is tried five times in its first hour, even if its service comes and goes`() throws {
    var world = try World()
    world.refusal = "urn:ietf:params:acme:error:dns :: NXDOMAIN"
    for _ in 0..<60 {
      world.names = []
      try world.run()
      world.names = [Self.name]
      try world.run(after: 60)
    }
    #expect(world.orderCount == 5)
    #expect(world.status.problem?.cause == "The CA could not validate shop.example.com (NXDOMAIN).")
  }

  @Test func `a clock that is a year ahead causes no loop of orders`() throws {
    var world = try World()
    world.clockError = 365 * Self.day
    try world.run(steps: 30)
    #expect(world.orderCount == 1)
    #expect(world.status.state == .failed)
  }

  @Test(arguments: [false, true])
  func `a delay from a clock that was a year ahead holds up no order`(wasRefused: Bool) throws {
    var world = try World()
    world.clockError = 365 * Self.day
    world.refusal = wasRefused ? "connection refused" : nil
    try world.run()
    world.clockError = 0
    world.refusal = nil
    try world.run(after: wasRefused ? 0 : 60 * Self.day)
    #expect(world.orderCount == 2)
    #expect(world.status.state == .valid)
  }

  @Test func `a certificate with the wrong key is replaced only on request`() throws {
    var world = try World()
    try world.run()
    var record = try #require(world.records[Self.name])
    record.pair = .init(chain: record.pair?.chain ?? "", key: world.authority.key.pem, for: Self.name)
    world.store(record)
    try world.run(after: 40 * Self.day)
    #expect(world.status.state == .failed)
    #expect(world.status.problem?.cause.contains("still served") == true)
    #expect(world.status.problem?.cause.contains("its key is not that of") == true)
    world.records[Self.name]?.isRenewalRequested = true
    try world.run()
    #expect(world.orderCount == 2)
    #expect(world.status.state == .valid)
  }

  @Test func `another ACME server replaces the certificate once`() throws {
    var world = try World()
    try world.run()
    world.settings.acmeServer = "https://production"
    try world.run()
    #expect(world.orderCount == 2)
  }

  @Test func `a mistyped ACME server that is corrected costs no certificate`() throws {
    var world = try World()
    try world.run()
    world.settings.acmeServer = "https://mistyped"
    world.refusal = "connection refused"
    try world.run()
    world.settings.acmeServer = "https://ca"
    try world.run(after: Self.day)
    #expect(world.orderCount == 2)
    #expect(world.status.state == .valid)
  }

  @Test func `a name's own certificate is unloaded once its wildcard is loaded`() throws {
    var world = try World()
    try world.run()
    world.settings.domains = [try AllowedDomain("*.example.com")]
    #expect(world.machine().nextCopy(at: world.now) == nil)
    try world.put("*.example.com", for: "*.example.com")
    try world.run()
    #expect(Array(world.live.keys) == ["*.example.com"])
    #expect(world.status.state == .valid)
  }

  @Test func `a certificate that is for another name, or not valid yet, is not loaded`() throws {
    var world = try World()
    try world.run()
    let before = world.live
    world.names += ["a.example.com", "b.example.com"]
    try world.put("a.example.com", for: Self.name)
    try world.put("b.example.com", for: "b.example.com", Self.name)
    try world.put(Self.name, for: Self.name, validAfter: 9 * Self.day)
    try world.run()
    #expect(world.live == before)
    #expect(world.machine().statuses(at: world.now).map(\.state) == [.failed, .broken, .broken])
  }

  @Test func `a certificate with extra names does not take the place of one that is still to be ordered`() throws {
    var world = try World()
    world.names.append("a.example.com")
    try world.put("a.example.com", for: "a.example.com", Self.name)
    try world.run()
    #expect(world.machine().statuses(at: world.now).map(\.state) == [.valid, .broken])
  }

  @Test func `an order that is interrupted after a bad nonce is not taken for a refused one`() throws {
    var world = try World()
    world.refusal = "urn:ietf:params:acme:error:badNonce :: stale"
    try world.run()
    try world.run(after: IssuerMachine.uncertaintyDelaySeconds - 1)
    #expect(world.orderCount == 1)
  }

  @Test(arguments: ["example.com", "shop.example.com"])
  func `a name in two namespaces is reported, unless both were given that very name`(domain: String) throws {
    var machine = try World().machine()
    #expect(machine.settings.sharingWarnings.isEmpty)
    machine.settings.domains = [try AllowedDomain(domain + "=a,b")]
    #expect(machine.settings.sharingWarnings.count == 1)
    machine.claims = ["a", "b"].map { namespace in
      NameClaim(name: Self.name, namespace: namespace, job: "j", service: "s", decision: .plainHTTP, routers: ["r"])
    }
    #expect(machine.statuses(at: 0).map(\.isShared) == [domain != Self.name, domain != Self.name])
  }

  @Test func `long entries take no more of the report than short ones`() {
    let long = String(repeating: "a", count: 512)
    let claims = (0..<100).flatMap { number in
      [long, "b"].map { NameClaim(name: "n\(number)", namespace: $0, job: $0, service: $0, decision: .plainHTTP) }
    }
    let report = NameStatus.report(of: claims.map(NameStatus.init))
    #expect(report.names.count { $0.namespace == "b" } == 100)
  }

  @Test func `an unused record is deleted after its certificate has expired`() throws {
    var world = try World()
    try world.run()
    world.names = []
    try world.run(after: 90 * Self.day)
    #expect(world.records.count == 1)
    try world.run(after: 2 * Self.day)
    #expect(world.records.isEmpty)
  }

  @Test func `a full domain holds up no other`() throws {
    var world = try World()
    for number in 0..<IssuerMachine.certificatesPerDomainMax {
      world.store(CertificateRecord(name: "n\(number).example.com"))
    }
    try world.run()
    #expect(world.status.state == .failed)
    world.settings.domains.append(try AllowedDomain(Self.name))
    try world.run()
    #expect(world.status.state == .valid)
  }

  @Test func `the report fits into a variable, and one namespace cannot push out another`() throws {
    let claims = (0...1000).map { number in
      NameClaim(name: "n\(number)", namespace: number < 1000 ? "a" : "b", job: "j", service: "s", decision: .plainHTTP)
    }
    let report = NameStatus.report(of: claims.map(NameStatus.init))
    #expect(report.text.utf8.count < 62 << 10)
    #expect(report.names.count + report.omitted == 1001)
    #expect(report.names.contains { $0.namespace == "b" })
  }

  @Test func `a report is read as it was written, with whose remedy it is`() throws {
    var status = NameStatus(NameClaim(name: "n", namespace: "a", job: "j", service: "s", decision: .plainHTTP))
    (status.notAfter, status.renewAt, status.retryAt, status.pendingSince) = (1, 2, 3, 4)
    (status.url, status.isRouted, status.isShared) = ("http://n", true, true)
    let statuses = [status.with(.failed, .lostOrder(for: "n")), status.with(.refused, .namespaceFull)]
    let written = NameStatus.report(of: statuses)
    let read = try #require(IngressReport(written.text))
    #expect(read.names == written.names && read.invalid == 2)
    #expect(read.names.map(\.needsOperator) == [true, false])
  }

  @Test func `a signing request asks for its one name`() throws {
    let key = try PrivateKey.generate()
    let request = try CertificateRequest(der: CertificateRequest(for: key, host: "*.example.com").der)
    #expect(request.publicKey == key.publicKey)
    #expect(request.der.firstRange(of: Array("*.example.com".utf8)) != nil)
    #expect(throws: CryptoError.self) { try CertificateRequest(for: key, host: "a.test,DNS:b.test") }
  }
}
