import Base
import Crypto
import Flags

/// `nomad tls`: a CA and its certificates, as files in the current directory. Nothing is overwritten.
enum TLSCommands {
  static var all: [Subcommand] { [createAuthority, createCertificate, info("ca"), info("cert")] }

  private static let days = Option.Kind.integer(1...36_500)
  /// The attributes of a CA's X.509 subject, most general first, each with the flag that sets it.
  private static let nameParts: [(option: FlagName, key: String)] = [
    (.country, "C"), (.province, "ST"), (.locality, "L"), (.streetAddress, "street"),
    (.postalCode, "postalCode"), (.organization, "O"), (.organizationalUnit, "OU"), (.commonName, "CN"),
  ]

  private static var createAuthority: Subcommand {
    Subcommand(
      words: ["tls", "ca", "create"], synopsis: "Make a CA and its key", usage: "[options]",
      help: """
        Writes <domain>-agent-ca.pem and <domain>-agent-ca-key.pem. Anyone with the key
        can become a server. 'nomadd init' does all of this without any files to copy.
        """,
      options: [
        Option(.days, days, "<n>", default: "1825", "How long the CA is valid."),
        Option(.nameConstraint, help: "Limit the CA to -domain, nomad, localhost and -additional-domain."),
        Option(.domain, .string, "<domain>", default: "nomad", "Needs -name-constraint."),
        Option(.additionalDomain, .strings, "<domain>", "Needs -name-constraint. May be repeated."),
      ]
        + nameParts.map {
          Option($0.option, .string, "<text>", "The \($0.option.rawValue) (\($0.key)) of the CA's subject.")
        },
      usesAPI: false
    ) { call in
      guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
      let domain = call.flags.string(.domain)
      let additional = call.flags.strings(.additionalDomain)
      let isLimited = call.flags.bool(.nameConstraint)
      guard isLimited || (domain == "nomad" && additional.isEmpty) else {
        return call.fail("Please provide the -name-constraint flag to use a custom domain constraint")
      }
      var parts = nameParts.map { DistinguishedName.Part($0.key, call.flags.string($0.option)) }
      parts.removeAll { $0.value.isEmpty }
      if !parts.isEmpty, parts.last?.key != "CN" { parts.append(.init("CN", "Nomad Agent CA")) }
      let domains = [domain, "localhost"] + (domain == "nomad" ? [] : ["nomad"]) + additional
      do {
        let authority = try CertificateAuthority.create(
          subject: parts.isEmpty ? nil : DistinguishedName(parts), permittedDomains: isLimited ? domains : [],
          from: WallTime(unixNanoseconds: call.system.now()), for: validityPeriod(call))
        try save(authority.certificate, authority.key, as: "\(domain)-agent-ca", "CA certificate", call)
        call.console.print("==> CA certificate saved to: \(domain)-agent-ca.pem")
        call.console.print("==> CA certificate key saved to: \(domain)-agent-ca-key.pem")
        return 0
      } catch {
        return call.fail(text(of: error))
      }
    }
  }

  private static var createCertificate: Subcommand {
    Subcommand(
      words: ["tls", "cert", "create"], synopsis: "Make a certificate that your CA signs",
      usage: "-server|-client|-cli [options]",
      help: """
        Writes <region>-<role>-<domain>.pem and <region>-<role>-<domain>-key.pem, for the
        names <role>.<region>.<domain> and localhost.
        Server and client certificates also cover 127.0.0.1.
        """,
      options: [
        Option(.server, help: "For a server."), Option(.client, help: "For a client agent."),
        Option(.cli, help: "For this command and other users of the API."),
        Option(.region, .string, "<region>", default: "global", "The region of the agent."),
        Option(.domain, .string, "<domain>", default: "nomad", "The last part of the name. Agents expect nomad."),
        Option(.days, days, "<n>", default: "365", "How long the certificate is valid."),
        Option(.additionalDnsname, .strings, "<name>", "Another name, for HTTPS. May be repeated."),
        Option(.additionalIpaddress, .strings, "<address>", "Another address, for HTTPS. May be repeated."),
        Option(.ca, .string, "<path>", "The certificate of the CA. Default: <domain>-agent-ca.pem"),
        Option(.key, .string, "<path>", "The key of the CA. Default: <domain>-agent-ca-key.pem"),
      ], usesAPI: false
    ) { call in
      guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
      // The flags -server, -client and -cli have the same names as the roles.
      let roles = PeerIdentity.Role.allCases.filter { call.flags.parsed.bool($0.rawValue) }
      guard roles.count == 1 else { return call.fail("Please provide either -server, -client, or -cli") }
      do { try issue(roles[0], call) } catch { return call.fail(text(of: error)) }
      return 0
    }
  }

  private static func issue(_ role: PeerIdentity.Role, _ call: Invocation) throws {
    let region = call.flags.string(.region)
    let domain = call.flags.string(.domain)
    let addresses = try call.flags.strings(.additionalIpaddress).map { text in
      guard let address = IPAddress(text) else {
        throw SystemError(text: "\(text.quoted) is not an IP address; for a name use -additional-dnsname")
      }
      return address
    }
    let file = call.flags.ifGiven(.ca, call.flags.string) ?? "\(domain)-agent-ca.pem"
    let keyFile = call.flags.ifGiven(.key, call.flags.string) ?? "\(domain)-agent-ca-key.pem"
    let authority: CertificateAuthority
    do {
      authority = try CertificateAuthority(
        certificate: call.system.readPEM(file, Certificate.init(pem:)),
        key: call.system.readPEM(keyFile, PrivateKey.init(pem:)))
    } catch let error as CryptoError {
      throw SystemError(text: "Error reading CA: \(file) and \(keyFile): \(error); check -ca and -key")
    } catch {
      throw SystemError(text: "Error reading CA: \(text(of: error))")
    }
    let key = try PrivateKey.generate()
    let certificate = try authority.issue(
      to: key.publicKey,
      names: ["\(role.rawValue).\(region).\(domain)", "localhost"] + call.flags.strings(.additionalDnsname),
      addresses: addresses + (role == .cli ? [] : [.loopback]), from: WallTime(unixNanoseconds: call.system.now()),
      for: validityPeriod(call))
    do throws(CryptoError) {
      try certificate.verify(against: [authority.certificate], at: WallTime(unixNanoseconds: call.system.now()))
    } catch {
      throw SystemError(text: "The certificate would not be trusted: \(error); see 'nomad tls ca info \(file)'")
    }
    let name = "\(region)-\(role.rawValue)-\(domain)"
    try save(certificate, key, as: name, "Certificate", call)
    if role == .server {
      call.console.error(
        "==> WARNING: anyone with a server's key can read all state of the cluster, root keys and tokens included.")
    }
    let title = role.rawValue.prefix(1).uppercased() + role.rawValue.dropFirst()
    call.console.print("==> Using CA file \(file) and CA key \(keyFile)")
    call.console.print("==> \(title) Certificate saved to \(name).pem")
    call.console.print("==> \(role == .cli ? "CLI" : title) Certificate key saved to \(name)-key.pem")
  }

  private static func info(_ kind: String) -> Subcommand {
    let noun = kind == "ca" ? "certificate authority" : "certificate"
    return Subcommand(
      words: ["tls", kind, "info"], synopsis: "Print the fields of a \(noun)", usage: "<file>",
      help: "Prints the names and the expiry of a \(noun).", usesAPI: false
    ) { call in
      guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <file>") }
      let certificate: Certificate
      do throws(SystemError) { certificate = try call.system.readPEM(call.arguments[0], Certificate.init(pem:)) } catch
      {
        return call.fail("Error reading \(kind == "ca" ? "CA" : "certificate") file: \(error.text)")
      }
      func list(_ words: [String]) -> String { "[" + words.joined(separator: " ") + "]" }
      let names =
        kind == "ca"
        ? [["Permitted DNS Domains", list(certificate.permittedDomains)]]
        : [
          ["DNS Names", list(certificate.dnsNames)], ["IP Addresses", list(certificate.addresses.map(\.description))],
        ]
      let rows = [
        ["Serial Number", certificate.serialNumber], ["Issuer CN", certificate.issuer.commonName ?? ""],
        ["Common Name", certificate.subject.description],
        ["Expiry Date", CalendarTime(clamping: certificate.notAfter).text.replacing("T", with: " ") + " +0000 UTC"],
      ]
      call.console.print(table(rows + names))
      return 0
    }
  }

  private static func validityPeriod(_ call: Invocation) -> Interval { .hours(24) * call.flags.integer(.days) }

  private static func text(of error: any Error) -> String { (error as? SystemError)?.text ?? "\(error)" }

  private static func save(
    _ certificate: Certificate, _ key: PrivateKey, as name: String, _ noun: String, _ call: Invocation
  ) throws(SystemError) {
    let file = name + ".pem"
    let keyFile = name + "-key.pem"
    if call.system.exists(file) { throw SystemError(text: "\(noun) file '\(file)' already exists") }
    if call.system.exists(keyFile) { throw SystemError(text: "\(noun) key file '\(keyFile)' already exists") }
    try writeFile(call.system.absolute(keyFile), Array(key.pem.utf8))
    try writeFile(call.system.absolute(file), Array(certificate.pem.utf8), mode: 0o666)
  }
}
