import Base
import HTTP

/// A built-in policy that the CLI writes to the cluster on first use. It is stored as an ordinary ACL policy, so
/// Nomad's servers and clients understand it too.
struct BuiltInPolicy: Equatable {
  enum Kind: String, CaseIterable {
    case viewer, deployer, admin
  }

  let kind: Kind
  /// Nil for all namespaces.
  let namespace: String?

  /// `viewer`, or `viewer-shop` for one namespace.
  var name: String { namespace.map { "\(kind.rawValue)-\($0)" } ?? kind.rawValue }

  /// Another namespace whose built-in policies could mount this one's volumes. The policies of `shop` may mount
  /// `shop--*`, which also matches `shop--eu--db`, a volume of the namespace `shop--eu`.
  var overlappingNamespace: String? {
    guard kind != .viewer, let namespace, case let prefix = namespace + "-", let hyphens = prefix.firstRange(of: "--")
    else { return nil }
    return String(prefix[..<hyphens.lowerBound])
  }

  /// Distinguishes a policy that the CLI has written from an operator's policy of the same name.
  static let descriptionPrefix = "Ready policy: "

  var description: String {
    let rights =
      switch kind {
      case .viewer: "read jobs and logs"
      case .deployer: "run jobs and manage variables"
      case .admin: namespace == nil ? "manage jobs, nodes and agents" : "manage jobs, variables and volumes"
      }
    return Self.descriptionPrefix + rights + " in " + (namespace.map { "the namespace \($0)" } ?? "all namespaces")
  }

  /// The policy in HCL. No built-in policy allows a snapshot, which holds the management tokens. A policy for one
  /// namespace allows no change outside it, so it cannot register a host's directory as a volume.
  var rules: String {
    let isEverywhere = namespace == nil
    // This is `policy = "write"` without `csi-write-volume`, with which a volume could name anybody's storage.
    let deploying = [
      "submit-job", "dispatch-job", "scale-job", "submit-recommendation", "read-logs", "read-fs", "alloc-exec",
      "alloc-lifecycle", "host-volume-create", "host-volume-delete", "csi-mount-volume",
    ]
    let volumes = isEverywhere ? ["host-volume-write", "csi-write-volume"] : []
    let extras: [String] =
      switch kind {
      case .viewer: ["read-logs"]
      case .deployer: deploying
      case .admin: deploying + ["alloc-node-exec"] + volumes
      }
    let variableRights = kind == .viewer ? ["list"] : ["list", "read", "write", "destroy"]
    var lines = ["namespace \((namespace ?? "*").quoted) {", "  policy = \"read\""]
    lines.append("  capabilities = \(Self.list(extras))")
    lines += ["  variables {", "    path \"*\" { capabilities = \(Self.list(variableRights)) }", "  }", "}"]
    // The ingress has the keys of all certificates and the DNS provider's token, which its jobs could read too.
    if isEverywhere, kind == .deployer {
      lines += ["namespace \"ingress\" {", "  policy = \"read\"", "  capabilities = \(Self.list(["read-logs"]))"]
      // Variables are matched apart from their namespace, so without this rule that of `*` would apply.
      lines += ["  variables {", "    path \"*\" { capabilities = \(Self.list(["list"])) }", "  }", "}"]
    }
    // Host volume rules are not namespaced, so match a name prefix. Two hyphens keep `shop` from matching `shop-eu`.
    if kind != .viewer { lines.append("host_volume \"\(namespace.map { $0 + "--" } ?? "")*\" { policy = \"write\" }") }
    let managesCluster = kind == .admin && isEverywhere
    let level = managesCluster ? "write" : "read"
    lines += ["node_pool \"*\" { policy = \"\(level)\" }", "node { policy = \"\(level)\" }"]
    if managesCluster { lines += ["agent { policy = \"write\" }", "operator { policy = \"read\" }"] }
    lines.append("plugin { policy = \"read\" }")
    return lines.joined(separator: "\n") + "\n"
  }

  private static func list(_ words: [String]) -> String { "[" + words.map(\.quoted).joined(separator: ", ") + "]" }
}

/// Turns the names after `-policy` into policies that exist.
struct PolicyResolver {
  let call: Invocation
  let client: APIClient

  /// The namespace to which built-in policies are limited. Only `-namespace` is read, because an inherited
  /// `NOMAD_NAMESPACE` is not a deliberate choice of permissions.
  static func namespace(of call: Invocation) throws(ClientError) -> String? {
    let name = call.flags.string(.namespace)
    // `-namespace "$UNSET"` gives an empty name, which must not widen the policy to all namespaces.
    if name.isEmpty, call.flags.isGiven(.namespace) {
      throw ClientError(text: "-namespace is empty; name a namespace, or leave the option out for all")
    }
    return name.isEmpty || name == "*" ? nil : name
  }

  /// Returns a token's policy names, and creates missing built-in policies once all names are validated. Throws for
  /// any other policy that does not exist, unless `-force` is given.
  func resolve() throws(ClientError) -> [String] {
    var names: [String] = []
    var missing: [BuiltInPolicy] = []
    for name in call.flags.strings(.policy) {
      let stored = try policy(name)
      let isUserDefined = stored.map { !$0.description.hasPrefix(BuiltInPolicy.descriptionPrefix) } ?? false
      guard let kind = BuiltInPolicy.Kind(rawValue: name) else {
        if stored == nil, !call.flags.bool(.force) { throw unknownPolicyError(name) }
        if let namespace = try Self.namespace(of: call) {
          call.console.printHint("-namespace does not limit the policy \(name.quoted) to \(namespace.quoted).")
        }
        names.append(name)
        continue
      }
      let ready = BuiltInPolicy(kind: kind, namespace: try Self.namespace(of: call))
      if isUserDefined, let namespace = ready.namespace {
        throw ClientError(
          text:
            "The policy \(name.quoted) is this cluster's own, so it cannot be limited to \(namespace.quoted). Leave "
            + "out -namespace, or store the rules of 'nomad acl policy ready -namespace \(namespace) \(name)' under "
            + "another name.")
      }
      try requireNamespace(of: ready)
      if let other = ready.overlappingNamespace, !call.flags.bool(.force) {
        throw ClientError(
          text: "The built-in policies of a namespace \(other.quoted) could mount the volumes of \(ready.name.quoted). "
            + "Use a namespace without \"--\" or a final \"-\", or add -force.")
      }
      let existing = ready.namespace == nil ? stored : try policy(ready.name)
      if let existing, existing.rules != ready.rules, !isUserDefined {
        call.console.printHint("The policy \(ready.name.quoted) differs from the built-in one, and was left unchanged.")
      }
      if existing == nil, !missing.contains(ready) { missing.append(ready) }
      names.append(ready.name)
    }
    for ready in missing { try write(ready) }
    return names
  }

  /// Fetches a stored policy; `nil` if no policy has this name.
  private func policy(_ name: String) throws(ClientError) -> ACLPolicyView? {
    // An empty name or `self` would address a different endpoint.
    guard !name.isEmpty, name != "self" else { return nil }
    return try find("/v1/acl/policy/" + name.percentEncoded(), failing: "Error looking up the policy \(name.quoted)")?
      .as(ACLPolicyView.self)
  }

  private func requireNamespace(of ready: BuiltInPolicy) throws(ClientError) {
    guard let name = ready.namespace, !call.flags.bool(.force),
      try find("/v1/namespace/" + name.percentEncoded(), failing: "Error looking up the namespace") == nil
    else { return }
    throw ClientError(
      text: "The namespace \(name.quoted) does not exist. Create it with 'nomad namespace apply', or add -force.")
  }

  private func find(_ path: String, failing: String) throws(ClientError) -> JSONValue? {
    let response = try client.sendUnchecked("GET", path)
    if response.status == 404 { return nil }
    guard response.status == 200 else { throw ClientError(text: "\(failing): \(ClientError(response).text)") }
    return try client.json(response)
  }

  private func write(_ ready: BuiltInPolicy) throws(ClientError) {
    let policy: RequestBody<ACLPolicyField> = [
      .name: .string(ready.name), .description: .string(ready.description), .rules: .string(ready.rules),
    ]
    try client.sendRequest(
      "PUT", "/v1/acl/policy/" + ready.name.percentEncoded(), policy.bytes, failing: "Error writing ACL policy")
    call.console.print(bytes: Array("Created the built-in policy \(ready.name.quoted).\n".utf8), to: .error)
  }

  private func unknownPolicyError(_ name: String) -> ClientError {
    // The list of policies is only used to suggest a name, so an error in fetching it is ignored.
    let stored = ((try? client.list("/v1/acl/policies", of: ACLPolicyView.self)) ?? []).map { $0.name }
    let nearest = Spelling.nearest(to: name, among: stored + BuiltInPolicy.Kind.allCases.map(\.rawValue))
    return ClientError(
      text: "The policy \(name.quoted) does not exist" + (nearest.map { "; did you mean \($0.quoted)?" } ?? ".")
        + " Create it with 'nomad acl policy apply', use viewer, deployer or admin, or add -force to name it anyway.")
  }
}
