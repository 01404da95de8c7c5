/// A request to change a node's scheduling eligibility.
package enum EligibilityField: String, BodyField {
  case nodeID = "NodeID"
  case eligibility = "Eligibility"
}

/// A request to start, change or cancel a drain.
package enum DrainField: String, BodyField {
  case nodeID = "NodeID"
  case drainSpec = "DrainSpec"
  case markEligible = "MarkEligible"
  case meta = "Meta"
}

/// The settings of a drain.
package enum DrainSpecField: String, BodyField {
  case deadline = "Deadline"
  case ignoreSystemJobs = "IgnoreSystemJobs"
}

/// A request to change a node's dynamic metadata.
package enum NodeMetaField: String, BodyField {
  case meta = "Meta"
}

/// A request for a client introduction token.
package enum IntroductionTokenField: String, BodyField {
  case nodeName = "NodeName"
  case nodePool = "NodePool"
  case ttl = "TTL"
}

/// A node pool.
package enum NodePoolField: String, BodyField {
  case name = "Name"
  case description = "Description"
  case nodeIdentityTTL = "NodeIdentityTTL"
  case meta = "Meta"
}

/// A request to create or register a dynamic host volume.
package enum VolumeRequestField: String, BodyField {
  case volume = "Volume"
  case volumes = "Volumes"
}

/// A dynamic host volume, including its `capability` and `constraint` blocks.
package enum VolumeField: String, BodyField {
  case application = "Application"
  case id = "ID"
  case name = "Name"
  case namespace = "Namespace"
  case pluginID = "PluginID"
  case nodeID = "NodeID"
  case nodePool = "NodePool"
  case hostPath = "HostPath"
  case parameters = "Parameters"
  case capacityBytes = "CapacityBytes"
  case allocations = "Allocations"
  case requestedCapacityMinBytes = "RequestedCapacityMinBytes"
  case requestedCapacityMaxBytes = "RequestedCapacityMaxBytes"
  case requestedCapabilities = "RequestedCapabilities"
  case accessMode = "AccessMode"
  case attachmentMode = "AttachmentMode"
  case constraints = "Constraints"
  case lTarget = "LTarget"
  case operand = "Operand"
  case rTarget = "RTarget"
}
