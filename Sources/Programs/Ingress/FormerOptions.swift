import APIClient
import HTTP

/// The options with which the ingress was set up, so that `init` changes only those that it is given.
///
/// They are read back from the settings and the two jobs. A second record could disagree with these, and an ingress of
/// an earlier version would lack it.
package struct FormerOptions {
  /// The values by the option's name, without its dash. The list is empty if the job that had them has been purged.
  /// An option that was left at its default is missing, so that it follows the default of a later version.
  package private(set) var values: [String: [String]] = [:]
  /// The certificates of `-acme-ca` in PEM. Their file may be on another machine.
  package private(set) var authorities: String?
  /// See `ImagePin.standard`. Empty before the first `init`.
  package private(set) var standardImages: [IngressJob: String] = [:]

  /// Finds nothing before the first `init`.
  package init(_ client: IngressClient, at unixSeconds: Int64) throws {
    let settings = try client.read(IngressClient.Path.settings).items
    guard !settings.isEmpty else { return }
    func task(of job: IngressJob) throws -> JSONValue {
      let stored = try client.find("/v1/job/" + job.rawValue, as: JobView.self)
      return stored?.taskGroups.flatMap(\.tasks).first { $0.name == job.container }?.json ?? .null
    }
    func setting(_ name: String) -> [String] { settings[name, default: ""].split(separator: " ").map(String.init) }
    func arguments(of task: JSONValue, after prefix: String) -> [String] {
      (task["Config"]?.texts("args") ?? []).filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }
    func text(_ value: JSONValue?) -> [String] { value?.string.map { [$0] } ?? [] }
    let (traefik, lego) = (try task(of: .ingress), try task(of: .certificates))
    let found = [
      "acme-server": setting("acme_server"), "http-port": setting("http_port"), "https-port": setting("https_port"),
      "trusted-proxy": setting("trusted_proxies"), "dns": arguments(of: lego, after: "--dns="),
      "dns-resolver": arguments(of: lego, after: "--dns.resolvers="), "dns-skip-check": ["true"],
      "upload-timeout": arguments(of: traefik, after: "--entrypoints.web.transport.respondingTimeouts.readTimeout="),
      "floating-ip": setting("floating_ip"), "hook": setting("hook"), "record": setting("records"),
      "traefik-image": text(traefik["Config"]?["image"]), "lego-image": text(lego["Config"]?["image"]),
    ]
    for name in setting("options").map({ String($0.dropFirst()) }) { values[name] = found[name] ?? [] }
    values["email"] = lego["Env"]?["ACME_EMAIL"]?.string.map { [$0] }
    for job in IngressJob.allCases { standardImages[job] = try ImagePin.standard(for: job, client, at: unixSeconds) }
    values["domain"] = setting("domains")
    authorities = lego.rows("Templates").first { $0.text("DestPath") == "local/ca.pem" }?.text("EmbeddedTmpl")
  }
}
