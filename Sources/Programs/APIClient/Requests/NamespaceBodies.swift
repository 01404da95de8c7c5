/// A namespace.
package enum NamespaceField: String, BodyField {
  case name = "Name"
  case description = "Description"
  case quota = "Quota"
  case meta = "Meta"
  case capabilities = "Capabilities"
}

/// The task drivers and network modes that a namespace allows.
package enum NamespaceCapabilityField: String, BodyField {
  case enabledTaskDrivers = "EnabledTaskDrivers"
  case disabledTaskDrivers = "DisabledTaskDrivers"
  case enabledNetworkModes = "EnabledNetworkModes"
  case disabledNetworkModes = "DisabledNetworkModes"
}

/// A variable, or a request for its lock.
package enum VariableField: String, BodyField {
  case path = "Path"
  case items = "Items"
  case modifyIndex = "ModifyIndex"
  case lock = "Lock"
}

/// The lock of a variable.
package enum VariableLockField: String, BodyField {
  case id = "ID"
  case ttl = "TTL"
  case lockDelay = "LockDelay"
}

/// A prefix search.
package enum SearchField: String, BodyField {
  case context = "Context"
  case prefix = "Prefix"
}
