import ACL
import Base
import Diagnostics
import JSON
import Testing
import Wire
import Workload

@Suite struct IngressDiagnosticTests {
  private static let url = "https://shop.test"

  /// An entry of the issuer's report. The certificate is due for renewal 30 days before its end.
  private func entry(
    _ state: String, daysLeft: Int64? = nil, name: String = "shop.test", url: String = url, cause: String = ""
  ) -> JSONValue {
    func time(_ offset: Int64) -> JSONValue {
      .integer(daysLeft.map { days in Scene.now.unixSeconds + (days + offset) * 86400 } ?? 0)
    }
    return [
      "Name": .string(name), "Namespace": "default", "Job": "shop", "Service": "shop", "URL": .string(url),
      "State": .string(state), "NotAfter": time(0), "RenewAt": time(-30), "Cause": .string(cause),
      "Remedy": .string(cause.isEmpty ? "" : "Correct it."),
    ]
  }

  /// The job `shop` asks for shop.test. `running` are the ingress's jobs that have an allocation.
  private func scene(_ entries: JSONValue..., age: Int64 = 5, running: [String] = ["ingress", "certificates"]) throws
    -> Scene
  {
    var scene = try Scene()
    try scene.job("shop")
    scene.allocation(.running)
    for job in running {
      try scene.job(job, #""Namespace":"ingress","#)
      scene.allocation(.running)
    }
    var service = ServiceRegistration()
    service.key = ScopedName("shop-1", in: "default")
    service.jobID = "shop"
    service.tags = ["traefik.enable=true", "traefik.http.routers.shop.rule=Host(`Shop.test`) && Path(`a`)"]
    scene.services = [service]
    let report: JSONValue = ["Names": .array(entries)]
    scene.ingressReport = (report.text(), Scene.ago(age))
    return scene
  }

  @Test func `a valid certificate gives a link and no diagnostic`() throws {
    let scene = try scene(entry("valid", daysLeft: 60))
    #expect(scene.said == [])
    #expect(scene.urls == [Self.url])
  }

  @Test func `a name is listed as valid only while that is known`() throws {
    func states(_ daysLeft: Int64, _ running: String...) throws -> [String] {
      try scene(entry("valid", daysLeft: daysLeft), running: running).overview().jobs.flatMap(\.names).map(\.state)
    }
    #expect(try states(60, "ingress", "certificates") == ["valid"])
    #expect(try states(-1, "ingress", "certificates") == ["expired"])
    #expect(try states(60, "ingress") == ["unknown"])
    #expect(try states(60, "certificates") == ["unreachable"])
  }

  @Test func `many errors are announced, and only readers of the job see its names and requests`() throws {
    var scene = try scene(entry("valid", daysLeft: 60))
    let text = #"{"Jobs":[{"Namespace":"default","Job":"shop","Minutes":[[0,9,3,1,2],[]],"Failure":[1,90,30,500]}]}"#
    scene.trafficReport = (text, Scene.ago(5))
    #expect(scene.diagnostic.summary == "33% of its requests fail.")
    #expect(scene.healthReport.diagnostics.map(\.key) == ["ingress-errors/default/shop"])
    #expect(scene.overview().jobs.map(\.isInternal) == [false, true, true])
    #expect(scene.overview().jobs[0].traffic?.minutes.map(\.requests) == [9])
    var rules = PolicyRules()
    rules.namespaces = [.init("default", [.listJobs]), .init("ingress", [.readJob])]
    let limited = scene.overview(for: Rights(merging: [rules]))
    #expect(limited.diagnostics == [] && limited.jobs.allSatisfy { $0.traffic == nil && $0.names == [] })
    scene.trafficReport = (text, Scene.ago(700))
    #expect(scene.said == [])
  }

  @Test(arguments: ["default", "other"])
  func `a host that is down counts as a missing proxy if its pool has proxies`(pool: String) throws {
    var scene = try scene(entry("valid", daysLeft: 60))
    try scene.node("pi2") { node in
      node.status = Node.down
      node.nodePool = pool
    }
    let isMissed = pool == "default"
    #expect(scene.overview().nodes.map(\.proxy) == ["serving", isMissed ? "missing" : ""])
    #expect(scene.overview().jobs.last?.wanted == (isMissed ? 2 : 1))
    #expect(scene.healthReport.diagnostics.contains { $0.remedy.contains("AAAA") } == isMissed)
  }

  @Test func `a failed order has the issuer's cause and remedy, and is announced`() throws {
    let scene = try scene(entry("failed", cause: "It points elsewhere."), entry("pending", name: "a.test"))
    #expect(scene.said == ["error shop: shop.test has no certificate. It points elsewhere. Also affected: a.test."])
    #expect(scene.diagnostic.remedy == "Correct it.")
    #expect(scene.healthReport.diagnostics.map(\.key) == ["ingress-certificate/default/shop"])
    #expect(scene.urls == [])
  }

  @Test func `a first order is a notice only while the issuer may still finish it`() throws {
    #expect(try scene(entry("pending")).said == ["notice shop: shop.test is waiting for its first certificate."])
    for late in [try scene(entry("pending"), age: 700), try scene(entry("pending"), running: ["ingress"])] {
      #expect(late.diagnostic.summary == "shop.test has no certificate.")
    }
  }

  @Test func `a stale report is judged by the clock`() throws {
    let dead = try scene(entry("valid", daysLeft: 6), running: ["ingress"])
    #expect(dead.diagnostic.summary == "The certificate of shop.test was not renewed, and expires on 2027-01-21.")
    #expect(dead.diagnostic.cause == "The job that orders certificates is not working.")
    #expect(dead.urls == [Self.url])

    let hung = try scene(entry("valid", daysLeft: -1))
    #expect(hung.diagnostic.summary == "The certificate of shop.test expired on 2027-01-14.")
    #expect(hung.diagnostic.cause.hasPrefix("The issuer runs, but"))
    #expect(hung.urls == [])
  }

  @Test func `tags that the issuer would refuse for their size are not read`() throws {
    var large = try scene(running: ["ingress"])
    large.services[0].tags.append("traefik.a=" + String(repeating: " \u{1F1E9}\u{1F1EA}", count: 25_000))
    #expect(large.said == [])
  }

  @Test func `a name that a dead issuer has never seen is found in the tags`() throws {
    #expect(try scene(running: ["ingress"]).diagnostic.summary == "No certificate can be ordered for shop.test.")
    #expect(try scene().said == [])

    var failing = try scene()
    failing.hasIssuerError = true
    #expect(failing.diagnostic.summary == "No certificate can be ordered for shop.test.")

    var optedOut = try scene(running: ["ingress"])
    optedOut.services[0].tags.append("nomadd.ingress=false")
    #expect(optedOut.said == [])
  }

  @Test func `a name that is not served has no link`() throws {
    var unregistered = try scene(entry("valid", daysLeft: 60))
    unregistered.services = []
    #expect(unregistered.urls == [])
    #expect(try scene(entry("valid", daysLeft: 60), running: ["certificates"]).urls == [])
    for state in ["refused", "broken", "unreachable"] {
      let scene = try scene(entry(state, daysLeft: 60))
      #expect(scene.urls == [] && scene.said.count == 1)
    }
  }

  @Test(arguments: ["ftp://shop.test", "https://other.test", "https://shop.test.other.test", "https://shop.test:1@a"])
  func `a link leads only to the name itself`(url: String) throws {
    #expect(try scene(entry("valid", daysLeft: 60, url: url)).urls == [])
  }

  @Test func `only who may read the job sees its names`() throws {
    let scene = try scene(entry("failed", daysLeft: 6))
    func seen(_ namespace: String, _ capability: NamespaceCapability) -> [Int] {
      var rules = PolicyRules()
      rules.namespaces = [.init(namespace, [capability])]
      let overview = scene.overview(for: Rights(merging: [rules]))
      return [overview.totals.diagnostics, overview.jobs.flatMap(\.urls).count]
    }
    #expect(seen("default", .readJob) == [1, 1])
    #expect(seen("default", .listJobs) == [0, 0])
    #expect(seen("ingress", .readJob) == [0, 0])
  }

  @Test func `a job's owner learns that the proxies do not serve it, and whom to ask`() throws {
    let partly = try scene(entry("unreachable", daysLeft: 60, cause: "One is silent."))
    #expect(partly.said == ["error shop: shop.test is not served by every proxy. One is silent."])
    let down = try scene(entry("valid", daysLeft: 60), running: ["certificates"])
    var rules = PolicyRules()
    rules.namespaces = [.init("default", [.readJob])]
    let seen = try #require(down.overview(for: Rights(merging: [rules])).diagnostics.first)
    #expect(seen.key == "ingress-unreachable/default/shop")
    #expect(seen.remedy.hasSuffix("ask an operator for that step."))
    #expect(down.diagnostic.remedy == "'nomad ingress status' says why.")
  }

  @Test(arguments: [false, true]) func `the report says whose remedy it is`(needsOperator: Bool) throws {
    var failed = try #require(entry("failed", cause: "It points elsewhere.").object)
    failed["NeedsOperator"] = .bool(needsOperator)
    var rules = PolicyRules()
    rules.namespaces = [.init("default", [.readJob])]
    let seen = try #require(try scene(.object(failed)).overview(for: Rights(merging: [rules])).diagnostics.first)
    #expect(seen.remedy.hasSuffix("ask an operator for that step.") == needsOperator)
  }

  @Test func `a name with only plain HTTP lacks no certificate`() throws {
    #expect(try scene(entry("pending", url: "http://shop.test"), age: 700).said == [])
  }

  @Test func `a name that another namespace routes too gets a warning`() throws {
    var shared = try #require(entry("valid", daysLeft: 60).object)
    shared["Shared"] = .bool(true)
    #expect(try scene(.object(shared)).diagnostic.key == "ingress-shared/default/shop")
  }

  @Test func `a job that is gone has no diagnostic`() throws {
    var scene = try scene(entry("failed"))
    scene.jobs.removeFirst()
    #expect(scene.said == [])
  }

  @Test(arguments: ["", "[]", #"{"Names":[1]}"#, #"{"Names":[],"Omitted":9223372036854775807}"#])
  func `an unreadable or incomplete report is not taken for a good one`(text: String) throws {
    var scene = try scene()
    scene.ingressReport = (text, Scene.now)
    #expect(scene.overview().diagnostics.map(\.key) == ["ingress-unmonitored/ingress/certificates"])
  }
}

extension Scene {
  fileprivate var urls: [String] { overview().jobs.flatMap(\.urls) }
}
