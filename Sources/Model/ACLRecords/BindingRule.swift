import MessagePack
import Records

/// Grants a role, a policy or management rights to logins through an auth method. Raft messages 57 and 58, snapshot
/// record 27.
public struct BindingRule: ACLObject {
  public static let names = ACLNames(
    one: "ACLBindingRule", many: "ACLBindingRules", key: "ACLBindingRuleID", keys: "ACLBindingRuleIDs",
    deletedKeys: "ACLBindingRuleIDs")

  /// A UUID.
  public var id = ""
  public var description = ""
  /// The method's name. The rule outlives the method.
  public var authMethod = ""
  /// A filter expression over `value` and `list`; the empty one always holds.
  public var selector = ""
  /// `role`, `policy` or `management`.
  public var bindType = ""
  /// The name of the role or policy, with `${value.x}` filled in.
  public var bindName = ""
  /// Taken from the wall clock of the server that created the rule.
  public var createTime = GoTime.zero
  /// Taken from the wall clock of the server that last changed the rule.
  public var modifyTime = GoTime.zero
  public var hash: [UInt8] = []
  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0
  private var rest = EncodedFields()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    declareListed(&field)
    field("BindName", &bindName)
    field("BindType", &bindType)
    field("CreateTime", &createTime, json: .time)
    field("ModifyTime", &modifyTime, json: .time)
    field("Selector", &selector)
    field.rest(&rest)
  }

  /// Declares the fields of a list stub, which omits the selector, the bind type and the bind name.
  public mutating func declareListed(_ field: inout Fields) {
    field("AuthMethod", &authMethod)
    field("CreateIndex", &createIndex)
    field("Description", &description)
    field("Hash", &hash)
    field("ID", &id)
    field("ModifyIndex", &modifyIndex)
  }

  public var key: String { id }
  public var unknownFields: [String] { rest.namesWithValues }

  public mutating func clearIncidentalFields() {
    createTime = .zero
    modifyTime = .zero
  }

  /// Covers the ID, the description, the method, the selector and what it binds.
  public var fallbackHash: [UInt8] { contentHash([id, description, authMethod, selector, bindType, bindName]) }
}

/// The request `ACL.Login`.
public struct LoginRequest: Record, Sendable {
  /// The name of an auth method; the default one is not assumed.
  public var method = ""
  /// A JWT of the method's issuer.
  public var token = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AuthMethodName", &method)
    field("LoginToken", &token)
  }
}
