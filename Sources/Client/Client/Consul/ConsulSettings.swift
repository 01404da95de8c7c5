import Base
import Wire

/// The agent's `consul` block, and the environment variables that stand for its keys.
public struct ConsulSettings: Hashable, Sendable {
  /// `host:port`, or a URL that `EndpointAddress` accepts.
  public var addressText = "127.0.0.1:8500"
  /// `host:port` or `unix:///path` of Consul's gRPC, from which Envoy gets its configuration; empty for the default.
  public var grpcAddressText = ""
  /// The path of the CAs that Envoy trusts there; empty for those of `tls`.
  public var grpcCAFile = ""
  /// Whether the tasks of Connect-native services get the files and settings of `tls`.
  public var sharesTLS = true
  /// Asks for TLS even if `addressText` does not begin with `https://`.
  public var usesTLS = false
  /// Used only for an address with TLS.
  public var tls = EndpointTLS()
  /// From the agent's environment.
  public var proxies = EndpointProxies()
  /// Consul's ACL token, and the path of a file that holds it. Either may be empty, and the token takes precedence.
  public var token = "", tokenFile = ""
  /// `user:password` for HTTP's basic authentication; empty for none.
  public var credentials = ""
  /// The auth methods at which services and tasks log in with their workload identities.
  public var serviceAuthMethod = "nomad-workloads", taskAuthMethod = "nomad-workloads"
  /// Whether the templates of a task without an identity for Consul read with `token`, or else with none.
  public var sharesTokenWithTemplates = false
  /// How long Consul may take to answer a call about services and checks.
  public var timeout = Interval.seconds(5)
  /// Whether the operator has configured where Consul is or how to reach it. If so, the client never falls back to the
  /// native service catalog.
  public var isConfigured = false
  /// Whether the agent calls Consul at all. Any task or local user can listen at the default address, so an agent that
  /// `nomadd init` or `nomadd join` has set up does so only if the operator asks for it.
  public var isEnabled = false

  public init() {}

  /// Nil if `addressText` is not a valid address.
  public var address: EndpointAddress? {
    if addressText.hasPrefix("unix://") || addressText.hasPrefix("https://") { return EndpointAddress(addressText) }
    let rest = addressText.trimmingPrefix("http://")
    return rest.contains("://") ? nil : EndpointAddress((usesTLS ? "https://" : "http://") + rest)
  }

  /// Where Consul serves gRPC: by default on the host of `address`, at the port that Consul has named. Nil if that is
  /// not known, or if `grpcAddressText` is not a valid address.
  public func grpcAddress(defaultPort: UInt16?) -> EndpointAddress? {
    guard grpcAddressText.isEmpty else {
      return EndpointAddress((grpcAddressText.contains("://") ? "" : "http://") + grpcAddressText)
    }
    guard let address, let defaultPort else { return nil }
    let host = address.port == nil ? "127.0.0.1" : address.host
    return EndpointAddress("http://\(host.contains(":") ? "[\(host)]" : host):\(defaultPort)")
  }

  /// The variables that give Consul's own command these settings of TLS. None of them holds a secret.
  public var commandEnvironment: NameMap<String> {
    let all: NameMap<String> = [
      "CONSUL_CACERT": tls.caFile, "CONSUL_CAPATH": tls.caDirectory, "CONSUL_CLIENT_CERT": tls.certFile,
      "CONSUL_CLIENT_KEY": tls.keyFile, "CONSUL_GRPC_CACERT": grpcCAFile,
      "CONSUL_HTTP_SSL": "\(address?.usesTLS == true)", "CONSUL_HTTP_SSL_VERIFY": "\(tls.verifiesCertificate)",
      "CONSUL_TLS_SERVER_NAME": tls.serverName,
    ]
    return NameMap(all.filter { !$0.value.isEmpty })
  }
}
