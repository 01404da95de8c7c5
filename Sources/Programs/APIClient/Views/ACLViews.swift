import HTTP

package final class ACLTokenView: ObjectView, ACLObjectView {
  package var accessorID: String { json.text("AccessorID") }
  package var secretID: String { json.text("SecretID") }
  package var name: String { json.text("Name") }
  package var type: String { json.text("Type") }
  package var global: String { json.text("Global") }
  package var policies: [String] { json.texts("Policies") }
  package var roles: [ACLLinkView] { json.views("Roles") }
  package var createTime: String { json.text("CreateTime").asGoTime }
  package var expirationTime: String { json.text("ExpirationTime") }
}

/// A reference to a role or a policy.
package final class ACLLinkView: ObjectView {
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
}

package final class ACLPolicyView: ObjectView, ACLObjectView {
  package var name: String { json.text("Name") }
  package var description: String { json.text("Description") }
  package var rules: String { json.text("Rules") }
  package var jobACL: JobACLView { json.view("JobACL") }
}

/// The workload to which a policy is attached.
package final class JobACLView: ObjectView {
  package var namespace: String { json.text("Namespace") }
  package var jobID: String { json.text("JobID") }
  package var group: String { json.text("Group") }
  package var task: String { json.text("Task") }
}

package final class ACLRoleView: ObjectView, ACLObjectView {
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
  package var description: String { json.text("Description") }
  package var policies: [ACLLinkView] { json.views("Policies") }
}

package final class AuthMethodView: ObjectView, ACLObjectView {
  package var name: String { json.text("Name") }
  package var type: String { json.text("Type") }
  package var isDefault: Bool { json.flag("Default") }
  package var tokenLocality: String { json.text("TokenLocality") }
  package var maxTokenTTL: String { json.text("MaxTokenTTL") }
  package var tokenNameFormat: String { json.text("TokenNameFormat") }
  package var config: JSONValue { json.view("Config") }
}

package final class BindingRuleView: ObjectView, ACLObjectView {
  package var id: String { json.text("ID") }
  package var description: String { json.text("Description") }
  package var authMethod: String { json.text("AuthMethod") }
  package var selector: String { json.text("Selector") }
  package var bindType: String { json.text("BindType") }
  package var bindName: String { json.text("BindName") }
  package var createTime: String { json.text("CreateTime").asGoTime }
  package var modifyTime: String { json.text("ModifyTime").asGoTime }
}

package final class AuthURLView: ObjectView {
  package var authURL: String { json.text("AuthURL") }
}

package final class OneTimeTokenReplyView: ObjectView {
  package var oneTimeToken: OneTimeTokenView { json.view("OneTimeToken") }
}

package final class OneTimeTokenView: ObjectView {
  package var oneTimeSecretID: String { json.text("OneTimeSecretID") }
}
