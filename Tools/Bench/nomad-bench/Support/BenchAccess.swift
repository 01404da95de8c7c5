import Base
import Crypto
import Flags
import Harness

/// How the bench gets into a cluster with TLS and ACLs.
struct BenchAccess {
  static let options = [
    Option("ca-cert", .string, "<path>", "Use TLS on the RPC port, and trust this CA."),
    Option("client-cert", .string, "<path>", "The certificate of a client agent, for -ca-cert."),
    Option("client-key", .string, "<path>", "Its key."),
  ]
  static let httpOptions = [
    Option("https", help: "Use TLS on the HTTP port too."),
    Option("token", .string, "<secret>", "ACL token for the HTTP API. Nodes use their own secrets."),
  ]

  /// Nil without TLS.
  private(set) var context: TLSContext?
  private var region = ""

  private(set) var handshake: TLSHandshake?

  init(context: TLSContext? = nil, handshake: TLSHandshake? = nil) {
    self.context = context
    self.handshake = handshake
  }

  init(_ flags: Flags, region: String) throws {
    self.region = region
    let given = Self.options.count { flags.isGiven($0.name) }
    if given == 0 { return }
    guard given == 3 else { throw FlagError.misuse("-ca-cert, -client-cert and -client-key go together") }
    func read<Value>(_ option: String, _ parse: (String) throws -> Value) throws -> Value {
      do { return try parse(FileText.read(flags.string(option))) } catch {
        throw FlagError.misuse("-\(option) \(flags.string(option)): \(error)")
      }
    }
    let chain = try read("client-cert", Certificate.all(inPEM:))
    guard let credentials = TLSContext.Credentials(chain: chain, key: try read("client-key", PrivateKey.init(pem:)))
    else { throw FlagError.misuse("-client-key is not the key of -client-cert") }
    context = try TLSContext(trusting: read("ca-cert", Certificate.all(inPEM:)), showing: credentials)
    handshake = .dialServer(region: region, orPlain: false)
  }

  /// A connection to a server's API, as `httpOptions` say.
  func caller(to address: SocketAddress, _ flags: Flags) throws -> HTTPCaller {
    let caller = HTTPCaller(to: address)
    caller.token = flags.string("token")
    guard flags.bool("https") else { return caller }
    guard let context else { throw FlagError.misuse("-https needs -ca-cert, -client-cert and -client-key") }
    caller.tls = (context, PeerIdentity.Role.server.name(in: region))
    return caller
  }
}
