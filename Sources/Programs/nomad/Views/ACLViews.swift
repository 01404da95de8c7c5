import HTTP

struct ACLTokenView: ACLObjectView {
  let json: JSONValue

  var accessorID: String { json.text("AccessorID") }
  var secretID: String { json.text("SecretID") }
  var name: String { json.text("Name") }
  var type: String { json.text("Type") }
  var global: String { json.text("Global") }
  var policies: [String] { json.texts("Policies") }
  var roles: [ACLLinkView] { json.views("Roles") }
  var createTime: String { json.text("CreateTime").asGoTime }
  var expirationTime: String { json.text("ExpirationTime") }
}

/// A reference to a role or a policy.
struct ACLLinkView: APIView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var name: String { json.text("Name") }
}

struct ACLPolicyView: ACLObjectView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var description: String { json.text("Description") }
  var rules: String { json.text("Rules") }
  var jobACL: JobACLView { json.view("JobACL") }
}

/// The workload to which a policy is attached.
struct JobACLView: APIView {
  let json: JSONValue

  var namespace: String { json.text("Namespace") }
  var jobID: String { json.text("JobID") }
  var group: String { json.text("Group") }
  var task: String { json.text("Task") }
}

struct ACLRoleView: ACLObjectView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var name: String { json.text("Name") }
  var description: String { json.text("Description") }
  var policies: [ACLLinkView] { json.views("Policies") }
}

struct AuthMethodView: ACLObjectView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var type: String { json.text("Type") }
  var isDefault: Bool { json.flag("Default") }
  var tokenLocality: String { json.text("TokenLocality") }
  var maxTokenTTL: String { json.text("MaxTokenTTL") }
  var tokenNameFormat: String { json.text("TokenNameFormat") }
  var config: JSONValue { json.view("Config") }
}

struct BindingRuleView: ACLObjectView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var description: String { json.text("Description") }
  var authMethod: String { json.text("AuthMethod") }
  var selector: String { json.text("Selector") }
  var bindType: String { json.text("BindType") }
  var bindName: String { json.text("BindName") }
  var createTime: String { json.text("CreateTime").asGoTime }
  var modifyTime: String { json.text("ModifyTime").asGoTime }
}

struct OneTimeTokenReplyView: APIView {
  let json: JSONValue

  var oneTimeToken: OneTimeTokenView { json.view("OneTimeToken") }
}

struct OneTimeTokenView: APIView {
  let json: JSONValue

  var oneTimeSecretID: String { json.text("OneTimeSecretID") }
}
