import HTTP
import Testing

@testable import nomad

/// Sets an ingress up with every option, and then runs `init` with a single one.
@Suite struct IngressInitTests {
  /// Answers as a cluster does that stores the variables and jobs which it is sent.
  private final class Cluster {
    let agent = ScriptedAgent([:])
    var stored: [String: JSONValue] = ["/v1/agent/self": [:]]

    init() {
      agent.respond = { [unowned self] request in
        let path = String(request.target.prefix { $0 != "?" })
        let body = (try? JSONValue(parsing: request.body ?? [])) ?? .null
        var answer: JSONValue? = [:]
        switch (request.method, path) {
        case ("GET", _): answer = stored[path] ?? (path.contains(#/^/v1/(var|job|namespace)/[a-z]+$/#) ? .none : [])
        case (_, "/v1/namespace"): stored["/v1/namespace/ingress"] = body
        case (_, "/v1/jobs"):
          let job = "/v1/job/" + (body["Job"]?.text("ID") ?? "")
          (stored[job], stored[job + "/submission"]) = (body["Job"], body["Submission"])
        default: stored[path] = body
        }
        return HTTPResponse(status: answer == .none ? 404 : 200, headers: [], body: Array((answer ?? "").text().utf8))
      }
      for name in ["default", "acme"] { stored["/v1/namespace/" + name] = [:] }
    }

    /// No job ever runs here, so the command does not wait for them, and ends with 2 if it has stored everything.
    func initialize(_ options: String) -> Bool {
      agent.run("ingress init -timeout 0s " + options) == 2
    }

    var settings: JSONValue { stored["/v1/var/settings"]?["Items"] ?? .null }
    var files: [String] {
      ["ingress", "certificates"].map { stored["/v1/job/\($0)/submission"]?.text("Source") ?? "" }
    }
  }

  private let cluster = Cluster()

  init() throws {
    let options = """
      -email a@example.com -domain example.com -domain *.example.net=acme,default -acme-server https://ca.test/dir \
      -dns httpreq -dns-resolver 192.0.2.1:53 -dns-resolver 192.0.2.2:53 -dns-skip-check -http-port 81 \
      -https-port 444 -trusted-proxy 192.0.2.0/24 -upload-timeout 1m -traefik-image traefik:own -lego-image lego:own
      """
    try #require(cluster.initialize(options), "\(cluster.agent.errors)")
  }

  @Test func `a further domain changes nothing else`() {
    let (files, settings) = (cluster.files, cluster.settings)
    #expect(cluster.initialize("-domain example.org"), "\(cluster.agent.errors)")
    #expect(cluster.files == files)
    #expect(cluster.settings.text("domains") == settings.text("domains") + " example.org=default")
    #expect(cluster.settings.text("options") == settings.text("options"))
  }

  @Test func `an option replaces its former value, and an empty one takes it away`() {
    let issuer = cluster.files[1]
    #expect(cluster.initialize("-trusted-proxy 203.0.113.0/24"))
    #expect(cluster.settings.text("trusted_proxies") == "203.0.113.0/24")
    #expect(cluster.initialize("-trusted-proxy="))
    #expect(!cluster.files[0].contains("trustedIPs") && cluster.files[0].contains("readTimeout=60s"))
    #expect(cluster.files[1] == issuer)
    #expect(cluster.initialize("-dns-skip-check=false") && !cluster.files[1].contains("disable-cp"))
  }

  @Test func `a namespace loses a domain only by force, which drops nothing else`() {
    let files = cluster.files
    for grant in ["example.com=", "example.com=acme"] {
      #expect(!cluster.initialize("-domain " + grant) && cluster.agent.errors.contains("would lose its routes"))
    }
    #expect(cluster.initialize("-domain example.com= -force"))
    #expect(cluster.settings.text("domains") == "*.example.net=acme *.example.net=default")
    #expect(cluster.files == files)
  }

  @Test func `a stolen token of the proxies is replaced without any option`() throws {
    let (files, token) = (cluster.files, cluster.settings.text("proxy_token"))
    let spoiled = cluster.settings.text().replacing(token, with: "to-be-replaced")
    cluster.stored["/v1/var/settings"] = ["Items": try JSONValue(parsing: Array(spoiled.utf8))]
    #expect(cluster.initialize("") && cluster.files == files)
    #expect(![token, "to-be-replaced"].contains(cluster.settings.text("proxy_token")))
  }

  @Test func `the options of a purged job are asked for, and not reset`() {
    cluster.stored.removeValue(forKey: "/v1/job/ingress")
    #expect(!cluster.initialize("") && cluster.agent.errors.contains("-upload-timeout, -traefik-image"))
    #expect(cluster.initialize("-upload-timeout 1m -traefik-image traefik:own"))
  }

  /// As `ValidEmail` in Boulder's `policy/pa.go` (v0.20260804.0) does.
  @Test(arguments: ["you@example.com", "a@EXAMPLE.org", "root@localhost", "a@host.local", "a..b@shop.de", "a@b_c.de"])
  func `an address that Let's Encrypt refuses is refused first, and none is needed`(address: String) {
    let fresh = Cluster()
    #expect(!fresh.initialize("-domain example.com -email " + address) && fresh.agent.errors.contains("refuses"))
    #expect(fresh.initialize("-domain example.com") && fresh.initialize("-email me@mail.example.com"))
    #expect(fresh.initialize("") && fresh.files[1].contains("me@mail"))
    #expect(fresh.initialize("-email=") && fresh.initialize("") && !fresh.files[1].contains("me@mail"))
  }

  @Test(arguments: [("traefik:v3.8.3@sha256:ab", true), ("traefik:v3.8.3", false), ("traefik:v3.7.9@sha256:ab", false)])
  func `a later Traefik that exists is not taken back`(image: String, stays: Bool) throws {
    let fresh = Cluster()
    try #require(fresh.initialize("-domain example.com -traefik-image " + image))
    // To a former version, that was the default.
    let settings = fresh.settings.text().replacing("-traefik-image", with: "")
    fresh.stored["/v1/var/settings"] = ["Items": try JSONValue(parsing: Array(settings.utf8))]
    fresh.stored["/v1/job/ingress/summary"] = [:]
    #expect(fresh.initialize("") && fresh.files[0].contains(image) == stays, "\(fresh.agent.errors)")
    _ = fresh.agent.run("ingress update -timeout 0s")
    #expect(fresh.files[0].contains(image) == stays && !fresh.settings.text("options").contains("image"))
  }
}
