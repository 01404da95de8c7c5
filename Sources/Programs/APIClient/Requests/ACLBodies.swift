/// An ACL token.
package enum ACLTokenField: String, BodyField {
  case name = "Name"
  case type = "Type"
  case global = "Global"
  case policies = "Policies"
  case roles = "Roles"
  case expirationTTL = "ExpirationTTL"
}

/// An ACL policy.
package enum ACLPolicyField: String, BodyField {
  case name = "Name"
  case description = "Description"
  case rules = "Rules"
  case jobACL = "JobACL"
}

/// The workload to which a policy is attached.
package enum JobACLField: String, BodyField {
  case namespace = "Namespace"
  case jobID = "JobID"
  case group = "Group"
  case task = "Task"
}

/// An ACL role.
package enum ACLRoleField: String, BodyField {
  case id = "ID"
  case name = "Name"
  case description = "Description"
  case policies = "Policies"
}

/// A reference to a role or a policy.
package enum ACLLinkField: String, BodyField {
  case id = "ID"
  case name = "Name"
}

/// An ACL auth method.
package enum AuthMethodField: String, BodyField {
  case name = "Name"
  case type = "Type"
  case `default` = "Default"
  case tokenLocality = "TokenLocality"
  case maxTokenTTL = "MaxTokenTTL"
  case tokenNameFormat = "TokenNameFormat"
  case config = "Config"
}

/// An ACL binding rule.
package enum BindingRuleField: String, BodyField {
  case authMethod = "AuthMethod"
  case description = "Description"
  case selector = "Selector"
  case bindType = "BindType"
  case bindName = "BindName"
}

/// A request for the first management token.
package enum ACLBootstrapField: String, BodyField {
  case bootstrapSecret = "BootstrapSecret"
}

/// A request to log in, with a JWT or by OIDC.
package enum LoginField: String, BodyField {
  case authMethodName = "AuthMethodName"
  case loginToken = "LoginToken"
  case clientNonce = "ClientNonce"
  case redirectURI = "RedirectURI"
  case state = "State"
  case code = "Code"
  case issuer = "Iss"
}
