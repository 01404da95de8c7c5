import ACLRecords
import Base
import State
import Wire

/// Everything about ACLs except local tokens belongs to one region, the authoritative one.
enum ACLAuthority {
  private static let deletionsPerEntry = 4096

  /// Whether this server's region is the authoritative one.
  static func isLocalRegion(_ core: ServerCore) -> Bool {
    [core.configuration.region.name, ""].contains(core.configuration.acl.authoritativeRegion)
  }

  /// Throws if ACLs are off. Sends a write to the authoritative region if that region owns its object, and returns
  /// true. The token is checked there. Every server runs this check, so a follower that does not know an object yet is
  /// corrected by its leader.
  static func redirectIfNeeded(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws
    -> Bool
  {
    guard request.method.needsACLs else { return false }
    guard core.configuration.acl.isEnabled else { throw RequestError.invalid(RPCErrorCode.aclDisabled.rawValue) }
    guard !isLocalRegion(core), try isGlobalWrite(request, core.replica.state.access) else { return false }
    let authoritative = core.configuration.acl.authoritativeRegion
    let redirectedBy = try Redirection(decoding: request.body).by
    let own = core.configuration.region.name
    guard redirectedBy.isEmpty else {
      throw RequestError.refused(
        "the region \(redirectedBy.quoted) treats \(own.quoted) as authoritative, but that region points to "
          + "\(authoritative.quoted); set the same server.authoritative_region on all servers")
    }
    // Only our leader knows when this region has replicated the write, and holds the reply until then.
    if case .leader(let address) = core.route, !request.options.forwarded {
      core.forward(request, to: address, &effects)
      return true
    }
    let body = try Redirection(region: authoritative, by: own).packed(over: request.body)
    core.forward(Request(request.caller, request.method, request.name, body.bytes), toRegion: authoritative, &effects)
    return true
  }

  private static func isGlobalWrite(_ request: borrowing Request, _ access: ACLTables) throws(WireError) -> Bool {
    switch request.method {
    case .aclBootstrap, .aclUpsertPolicies, .aclDeletePolicies, .aclUpsertRoles, .aclDeleteRolesByID,
      .aclUpsertAuthMethods, .aclDeleteAuthMethods, .aclUpsertBindingRules, .aclDeleteBindingRules:
      true
    case .aclUpsertTokens: try ACLUpsert<ACLToken>(decoding: request.body).objects.contains(where: \.isGlobal)
    case .aclDeleteTokens:
      try ACLDeletion<ACLToken>(decoding: request.body).keys.contains { access.tokens[$0]?.isGlobal == true }
    case .aclLogin, .aclOIDCAuthURL, .aclOIDCCompleteAuth:
      access.authMethods[try LoginRequest(decoding: request.body).method]?.tokenLocality == "global"
    default: false
    }
  }

  /// Deletes objects as the leader's own write, without a caller.
  static func delete<Object: StoredACLObject>(
    _ keys: [String], of _: Object.Type, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    for start in stride(from: 0, to: keys.count, by: deletionsPerEntry) {
      let some = Array(keys[start...].prefix(deletionsPerEntry))
      core.proposeInternal(Object.storage.delete.entry(ACLDeletion<Object>(some)), &effects)
      core.recordChange(to: ACLWrites<Object>.subjects(some))
    }
  }
}

extension RPCMethod {
  /// The table that a global write changes; nil for other methods.
  var replicatedTable: ACLTableName? {
    switch self {
    case .aclUpsertPolicies, .aclDeletePolicies: .policies
    case .aclUpsertRoles, .aclDeleteRolesByID: .roles
    case .aclUpsertAuthMethods, .aclDeleteAuthMethods: .authMethods
    case .aclUpsertBindingRules, .aclDeleteBindingRules: .bindingRules
    case .aclUpsertTokens, .aclDeleteTokens, .aclLogin, .aclOIDCCompleteAuth: .tokens
    default: nil
    }
  }

  fileprivate var needsACLs: Bool {
    self != .aclWhoAmI && self != .aclCreateClientIntroductionToken && name.utf8.starts(with: "ACL.".utf8)
  }
}

/// The fields that are changed in a request that is forwarded to the authoritative region.
private struct Redirection: Record {
  var region = ""
  /// The region that forwarded the request.
  var by = ""

  mutating func declare(_ field: inout Fields) {
    field("NomaddRedirectedBy", &by)
    field("Region", &region)
  }
}
