import Base
import Crypto
import Flags
import Ingress

/// Reads the flags of `nomad ingress init`. The checks leave no character that a job file or a shell would interpret.
extension IngressOptions {
  static let declarations: [Option] = [
    Option(.email, .string, "<address>", "Contact address of the ACME account, for a CA that wants one."),
    Option(
      .domain, .strings, "<domain>[=<namespace>,...]",
      "Allow this domain and the names below it, for the namespace default unless others are named. *.<domain> gets "
        + "one wildcard certificate. Required at first, and repeatable."),
    Option(.acmeServer, .string, "<url>", default: "https://acme-v02.api.letsencrypt.org/directory", "ACME directory."),
    Option(.acmeCA, .string, "<path>", "CA certificate to verify a private ACME server with."),
    Option(.dns, .string, "<provider>", "Use DNS challenges through this provider of lego, instead of HTTP."),
    Option(.dnsResolver, .strings, "<host>:<port>", "Name server that lego asks for DNS challenges. Repeatable."),
    Option(.dnsSkipCheck, help: "Do not wait until the authoritative name servers have a challenge."),
    Option(.httpPort, .integer(1...65535), "<port>", default: "80", "Port for HTTP."),
    Option(.httpsPort, .integer(1...65535), "<port>", default: "443", "Port for HTTPS."),
    Option(
      .trustedProxy, .strings, "<network>,...",
      "Addresses of a proxy or load balancer in front, whose X-Forwarded and PROXY headers are believed. Repeatable."),
    Option(.uploadTimeout, .duration, "<duration>", default: "6h", "Time limit for sending a request; 0 for none."),
    Option(.floatingIP, .string, "<ip>", "Keep this address on one host whose proxy answers. Also: -address <ip>."),
    Option(
      .hook, .string, "<hook>",
      "On each failover, call hetzner or digitalocean to move the address, cloudflare or rfc2136 to set DNS records, "
        + "or the program at this path."),
    Option(.record, .strings, "<name>", "A name whose DNS records the hook sets to the healthy hosts. Repeatable."),
  ]

  static let imageDeclarations: [Option] = [
    Option(.traefikImage, .string, "<image>", default: IngressJob.ingress.defaultImage, "Image of Traefik."),
    Option(.legoImage, .string, "<image>", default: IngressJob.certificates.defaultImage, "Image of lego 4."),
  ]

  /// The given options replace the former ones of their names, and the others stay.
  init(_ given: CommandFlags, keeping former: FormerOptions, _ system: LocalSystem) throws {
    if given.isGiven(.namespace) {
      throw IngressProblem(
        "-namespace does not apply, because the ingress has its own.",
        remedy: "Allow a namespace with -domain DOMAIN=NAMESPACE.")
    }
    let keptAuthorities = given.isGiven(.acmeCA) ? nil : former.authorities
    var words: [String] = []
    var lost: [String] = []
    for option in Self.declarations + Self.imageDeclarations {
      let (name, kept) = (option.name, former.values[option.name])
      var values = given.parsed.ifGiven(name, given.parsed.strings) ?? kept ?? []
      if values.isEmpty, kept != nil, name != FlagName.acmeCA.rawValue || keptAuthorities == nil {
        lost.append("-" + name)
      }
      if name == FlagName.domain.rawValue { values = Self.domains(given.strings(.domain), keeping: kept ?? []) }
      if name == FlagName.dnsSkipCheck.rawValue, given.isGiven(.dnsSkipCheck), !given.bool(.dnsSkipCheck) { continue }
      words += values.filter { !$0.isEmpty }.map { "-\(name)=\($0)" }
    }
    guard lost.isEmpty || given.bool(.force) else {
      throw IngressProblem(
        "The ingress was set up with \(lost.joined(separator: ", ")), but the job that had the values is gone.",
        remedy: "Give them again, or add -force to use the defaults.")
    }
    try self.init(CommandFlags(parsed: Flags(words, of: given.parsed.command)), system)
    if !givenNames.contains("-\(FlagName.traefikImage)") {
      traefikImage = former.standardImages[.ingress] ?? traefikImage
    }
    if !givenNames.contains("-\(FlagName.legoImage)") { legoImage = former.standardImages[.certificates] ?? legoImage }
    guard let keptAuthorities else { return }
    authorities = keptAuthorities
    givenNames = (givenNames + ["-\(FlagName.acmeCA)"]).sorted()
  }

  /// Each domain counts as an option of its own. `DOMAIN=` gives it to no namespace.
  private static func domains(_ given: [String], keeping former: [String]) -> [String] {
    func pattern(_ grant: String) -> String { grant.prefix { $0 != "=" }.lowercased() }
    let named = Set(given.map(pattern))
    return former.filter { !named.contains(pattern($0)) } + given.filter { !$0.hasSuffix("=") }
  }

  private init(_ flags: CommandFlags, _ system: LocalSystem) throws(IngressProblem) {
    try Self.checkSyntax(flags)
    var settings = IngressSettings(
      domains: try flags.strings(.domain).map(AllowedDomain.init), acmeServer: flags.string(.acmeServer),
      usesDNSChallenge: flags.isGiven(.dns), httpPort: flags.integer(.httpPort), httpsPort: flags.integer(.httpsPort))
    settings.trustedProxies = flags.strings(.trustedProxy).flatMap(Self.networks)
    settings.floatingAddress = IPAddress(flags.string(.floatingIP))?.description ?? ""
    settings.hook = flags.string(.hook)
    settings.records = flags.strings(.record).map { $0.lowercased() }
    try Self.checkCombination(settings, flags)
    self.init(settings)
    email = flags.string(.email)
    uploadSeconds = flags.duration(.uploadTimeout).nanoseconds / 1_000_000_000
    traefikImage = flags.string(.traefikImage)
    legoImage = flags.string(.legoImage)
    let resolvers = flags.strings(.dnsResolver).map { "--dns.resolvers=\($0)" }
    challengeArguments =
      settings.usesDNSChallenge
      ? ["--dns=\(flags.string(.dns))"] + resolvers + (flags.bool(.dnsSkipCheck) ? ["--dns.disable-cp"] : [])
      : ["--http", "--http.port=${NOMAD_ADDR_challenges}"]
    authorities = flags.isGiven(.acmeCA) ? try Self.certificates(at: flags.string(.acmeCA), system) : nil
    let optional: [FlagName] = [
      .acmeServer, .acmeCA, .dns, .dnsResolver, .dnsSkipCheck, .httpPort, .httpsPort, .traefikImage, .legoImage,
      .trustedProxy, .uploadTimeout, .floatingIP, .hook, .record,
    ]
    givenNames = optional.filter(flags.isGiven).map { "-\($0)" }.sorted()
  }

  private static func checkSyntax(_ flags: CommandFlags) throws(IngressProblem) {
    guard flags.isGiven(.domain) else {
      throw IngressProblem("-domain is required.", remedy: "Run 'nomad ingress init -domain DOMAIN'.")
    }
    func check(_ flag: FlagName, like example: String, _ isValid: (String) -> Bool) throws(IngressProblem) {
      guard let bad = flags.strings(flag).first(where: { !isValid($0) }) else { return }
      throw IngressProblem("-\(flag) \(bad.quoted) is not valid.", remedy: "Give a value such as \(example).")
    }
    try check(.email, like: "NAME@DOMAIN") { $0.isAlphanumeric(or: "@.+-_") && $0.split(separator: "@").count == 2 }
    try check(.acmeServer, like: "https://ca.example.com/directory") { url in
      url.isAlphanumeric(or: ":/.-_~") && url.hasPrefix("https://") && (try? Address(url)) != nil
    }
    try check(.dns, like: "cloudflare") { $0.isAlphanumeric(or: "-") }
    try check(.dnsResolver, like: "192.0.2.1:53") { $0.isAlphanumeric(or: ".:-[]") }
    try check(.trustedProxy, like: "192.0.2.0/24") { list in
      !networks(list).isEmpty
        && networks(list).allSatisfy { $0.isAlphanumeric(or: ".:/") && (IPNetwork($0) != nil || IPAddress($0) != nil) }
    }
    try check(.uploadTimeout, like: "30m") { GoDuration.parse($0).map { $0 == .zero || $0 >= .seconds(1) } == true }
    try check(.floatingIP, like: "203.0.113.10") {
      $0.isAlphanumeric(or: ".:") && IPAddress($0).map { !$0.isLoopback && $0 != .any4 && $0 != .any6 } == true
    }
    try check(
      .hook, like: FailoverHook.Name.allCases.map(\.rawValue).joined(separator: ", ") + " or /usr/local/bin/hook"
    ) {
      FailoverHook.Name(rawValue: $0) != nil || ($0.hasPrefix("/") && $0.isAlphanumeric(or: "/.-_"))
    }
    try check(.record, like: "shop.example.com") { AllowedDomain.isHostName(String($0.trimmingPrefix("*."))) }
    try checkImages(flags)
    let server: String = (try? Address(flags.string(.acmeServer)))?.host.lowercased() ?? ""
    guard flags.isGiven(.email), server.hasSuffix(".letsencrypt.org"), !suitsLetsEncrypt(flags.string(.email)) else {
      return
    }
    throw IngressProblem(
      "Let's Encrypt refuses the address \(flags.string(.email)), and needs none.",
      remedy: "Give your own, or none with -email=.")
  }

  /// Its server wants a well-formed name below a public top-level domain, and not one of the three for examples.
  private static func suitsLetsEncrypt(_ address: String) -> Bool {
    let parts: [[String]] = address.lowercased().split(separator: "@").map {
      $0.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
    }
    guard parts.count == 2, !parts.joined().contains(""), let top: String = parts[1].last else { return false }
    let unassigned: [String] = [
      "corp", "example", "home", "internal", "invalid", "lan", "local", "localdomain", "localhost", "test",
    ]
    return parts[1].count > 1 && top.first?.isLetter == true && top.count > 1 && !unassigned.contains(top)
      && parts[1].allSatisfy { $0.isAlphanumeric(or: "-") && $0.count < 64 && $0.first != "-" && $0.last != "-" }
      && !["com", "net", "org"].contains { parts[1] == ["example", $0] }
  }

  /// Providers publish their networks one to a line.
  private static func networks(_ list: String) -> [String] {
    list.split { $0 == "," || $0.isWhitespace }.map(String.init)
  }

  static func checkImages(_ flags: CommandFlags) throws(IngressProblem) {
    for (flag, job) in [(FlagName.traefikImage, IngressJob.ingress), (.legoImage, .certificates)]
    where !flags.string(flag).isAlphanumeric(or: ":/.-_@") {
      throw IngressProblem(
        "-\(flag) \(flags.string(flag).quoted) is not valid.", remedy: "Give a value such as \(job.defaultImage).")
    }
    // Another version would start, and fail only at the next renewal.
    let lego = flags.string(.legoImage)
    if lego.contains("goacme/lego"), !lego.contains("lego:v4"), !lego.contains("lego@") {
      throw IngressProblem(
        "-lego-image \(lego.quoted) is not lego 4, and later versions have another command line.",
        remedy: "Give a value such as \(IngressJob.certificates.defaultImage).")
    }
  }

  private static func checkCombination(_ settings: IngressSettings, _ flags: CommandFlags) throws(IngressProblem) {
    let dnsOption = [FlagName.dnsResolver, .dnsSkipCheck].first(where: flags.isGiven).map { "-\($0)" }
    if !settings.usesDNSChallenge, let subject = dnsOption ?? settings.domains.first(where: \.isWildcard)?.pattern {
      throw IngressProblem("\(subject) needs DNS challenges.", remedy: "Add -dns with the name of your DNS provider.")
    }
    let hook = FailoverHook.Name(rawValue: settings.hook)
    if hook?.movesAddress == true, settings.floatingAddress.isEmpty {
      throw IngressProblem("-hook \(settings.hook) moves a floating address.", remedy: "Add -floating-ip IP.")
    }
    if hook?.movesAddress == false, settings.records.isEmpty {
      throw IngressProblem("-hook \(settings.hook) sets DNS records.", remedy: "Name them with -record NAME.")
    }
    if !settings.records.isEmpty, settings.hook.isEmpty || hook?.movesAddress == true {
      throw IngressProblem(
        "-record needs a hook that sets DNS records.", remedy: "Add -hook cloudflare or rfc2136, or write -record=.")
    }
    if settings.httpPort == settings.httpsPort {
      throw IngressProblem("-http-port and -https-port are equal.", remedy: "Choose two different ports.")
    }
    if settings.namespaces.contains(IngressClient.namespace) {
      throw IngressProblem(
        "The namespace ingress holds the private keys, and gets no domain.", remedy: "Run applications in another.")
    }
  }

  private static func certificates(at path: String, _ system: LocalSystem) throws(IngressProblem) -> String {
    do {
      return try Certificate.all(inPEM: String(decoding: system.read(path), as: UTF8.self)).map(\.pem).joined()
    } catch {
      throw IngressProblem(
        "-acme-ca \(path.quoted) cannot be used: \((error as? SystemError)?.text ?? "\(error)").",
        remedy: "Name a file with certificates in PEM.")
    }
  }
}
