/// First byte of a log entry's data.
public struct MessageType: RawRepresentable, Hashable, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  /// The body is a `NodeRegistration`.
  public static let nodeRegister = MessageType(rawValue: 0)
  /// The body is a `NodeRequest`.
  public static let nodeDeregister = MessageType(rawValue: 1)
  /// The body is a `NodeStatusUpdate`.
  public static let nodeUpdateStatus = MessageType(rawValue: 2)
  /// The body is a `NodeDrainUpdate`.
  public static let nodeUpdateDrain = MessageType(rawValue: 3)
  /// The body is a `ConfigurationChange` with an `AutopilotConfiguration`.
  public static let autopilot = MessageType(rawValue: 24)
  /// The body is a `NodeEventBatch`.
  public static let upsertNodeEvents = MessageType(rawValue: 25)
  /// The body is a `NodeEligibilityUpdate`.
  public static let nodeUpdateEligibility = MessageType(rawValue: 28)
  /// The body is a `DrainBatch`.
  public static let batchNodeUpdateDrain = MessageType(rawValue: 29)
  /// The body is a `ConfigurationChange` with a `SchedulerConfiguration`.
  public static let schedulerConfiguration = MessageType(rawValue: 30)
  /// The body is a `NodeBatchDeregistration`.
  public static let nodeBatchDeregister = MessageType(rawValue: 31)
  /// The body is a `ClusterMetadata`.
  public static let clusterMetadata = MessageType(rawValue: 32)
  /// The body is a `JobRegistration`.
  public static let jobRegister = MessageType(rawValue: 4)
  /// The body is a `JobDeregistration`.
  public static let jobDeregister = MessageType(rawValue: 5)
  /// The body is an `EvaluationUpdate`.
  public static let evaluationUpdate = MessageType(rawValue: 6)
  /// The body is a `WorkDeletion`, which names allocations too.
  public static let evaluationDelete = MessageType(rawValue: 7)
  /// The body is a `ClientReport`.
  public static let allocationClientUpdate = MessageType(rawValue: 9)
  /// Asks Nomad to compute the job summaries anew. Here it changes nothing.
  public static let reconcileSummaries = MessageType(rawValue: 10)
  /// The body is a `PlanResult`.
  public static let plan = MessageType(rawValue: 13)
  /// The body is a `DeploymentChange`.
  public static let deploymentStatus = MessageType(rawValue: 14)
  /// The body is a `DeploymentChange`.
  public static let deploymentPromotion = MessageType(rawValue: 15)
  /// The body is a `DeploymentChange`.
  public static let deploymentHealth = MessageType(rawValue: 16)
  /// The body is a `DeploymentDeletion`.
  public static let deploymentDelete = MessageType(rawValue: 17)
  /// The body is a `JobStability`.
  public static let jobStability = MessageType(rawValue: 18)
  /// The body is a `JobBatchDeregistration`.
  public static let jobBatchDeregister = MessageType(rawValue: 26)
  /// The body is a `TransitionUpdate`.
  public static let allocationTransition = MessageType(rawValue: 27)
  /// The body is a `CSIRequest`.
  public static let csiVolumeRegister = MessageType(rawValue: 35)
  /// The body is a `CSIRequest`.
  public static let csiVolumeDeregister = MessageType(rawValue: 36)
  /// The body is a `CSIClaimChange`.
  public static let csiVolumeClaim = MessageType(rawValue: 37)
  /// The body has a list of `CSIClaimChange`. Only Nomad writes it.
  public static let csiVolumeClaims = MessageType(rawValue: 39)
  /// The body is a `ScalingEventChange`.
  public static let scalingEvent = MessageType(rawValue: 38)
  /// The other messages about ACLs are in `ACLStorage`.
  public static let aclBootstrap = MessageType(rawValue: 23)
  /// Stores a one-time token.
  public static let oneTimeTokenUpsert = MessageType(rawValue: 44)
  /// Deletes one-time tokens.
  public static let oneTimeTokenDelete = MessageType(rawValue: 45)
  /// Deletes the one-time tokens that have expired.
  public static let oneTimeTokenExpiry = MessageType(rawValue: 46)
  /// Stores registrations of services.
  public static let serviceUpsert = MessageType(rawValue: 47)
  /// Deletes a service registration by its ID.
  public static let serviceDelete = MessageType(rawValue: 48)
  /// Deletes all service registrations of one node.
  public static let serviceDeleteByNode = MessageType(rawValue: 49)
  /// The body is a `VariableChange`.
  public static let variable = MessageType(rawValue: 50)
  /// The body is a `RootKeyChange`, for a key in the format of older versions of Nomad.
  public static let legacyKeyUpsert = MessageType(rawValue: 51)
  /// Deletes a root key from the keyring.
  public static let rootKeyDelete = MessageType(rawValue: 52)
  /// Creates or replaces node pools.
  public static let nodePoolUpsert = MessageType(rawValue: 59)
  /// Deletes node pools by name.
  public static let nodePoolDelete = MessageType(rawValue: 60)
  /// The body is a `VersionTagChange`.
  public static let jobVersionTag = MessageType(rawValue: 61)
  /// The body is a `RootKeyChange`.
  public static let rootKeyUpsert = MessageType(rawValue: 62)
  /// Creates or replaces namespaces.
  public static let namespaceUpsert = MessageType(rawValue: 64)
  /// Deletes namespaces by name.
  public static let namespaceDelete = MessageType(rawValue: 65)
  /// The body is a `VolumeUpsert`.
  public static let hostVolumeUpsert = MessageType(rawValue: 75)
  /// The body is a `VolumeDeletion`.
  public static let hostVolumeDelete = MessageType(rawValue: 76)
  /// The body is a `VolumeDeletion`.
  public static let volumeClaimDelete = MessageType(rawValue: 77)

  /// "Ignore if unknown": masked off before the type is read.
  public static let ignoreUnknownFlag: UInt8 = 0x80

  /// What the store does with a type that it does not model.
  enum UnsupportedEffect {
    /// Obsolete messages that change no state.
    case noEffect
    /// Changes or deletes records of tables that this store does not model: no effect while there are none.
    case shrinks
    /// Adds records that this store cannot hold.
    case grows(UnsupportedTables)
    case unknown
  }

  /// For an entry that `StateStore` has not applied, or only in part.
  var unsupported: UnsupportedEffect {
    // The numbers are Nomad's message types, most of which have no constant here.
    switch rawValue {
    // Type 40 deletes an unused CSI plugin, which here is derived from nodes and volumes.
    case 40...43, 127: .noEffect
    // Deletions.
    case 12, 34, 52: .shrinks
    // Written by very old plans.
    case 8: .grows(.allocations)
    case 50: .grows(.variables)
    case 11, 33, 63, 66...74: .grows(.other)
    default: .unknown
    }
  }
}
