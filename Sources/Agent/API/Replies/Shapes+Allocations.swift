import Wire

/// nomadd leaves empty fields out of allocations to keep them small. Scripts expect every field, so they are restored
/// here.
extension Shapes {
  static let allocation = fullAllocation(job: job)
  static let embeddedAllocation = fullAllocation(job: embeddedJob)
  static let allocationStub = Shape.record(
    [
      "AllocatedResources": allocatedResources, "DeploymentStatus": health, "DesiredTransition": transition,
      "TaskStates": taskStates,
    ], omittingEmpty: ["AllocatedResources"])

  private static func fullAllocation(job: Shape) -> Shape {
    .record([
      "AllocatedResources": allocatedResources, "DeploymentStatus": health, "DesiredTransition": transition, "Job": job,
      "NetworkStatus": networkStatus, "Resources": resources, "SignedIdentities": .hidden,
      "SharedResources": resources, "TaskResources": .map(resources), "TaskStates": taskStates,
    ])
  }

  private static let health = Shape.optional(
    .fields(["Canary": .bool, "Healthy": .any, "ModifyIndex": .integer, "Timestamp": .any]))

  private static let transition = Shape.fields([
    "ForceReschedule": .any, "Migrate": .any, "MigrateDisablePlacement": .any, "NoShutdownDelay": .any,
    "Reschedule": .any,
  ])

  private static let networkStatus = Shape.optional(
    .fields(["Address": .string, "AddressIPv6": .string, "DNS": .any, "InterfaceName": .string]))

  static let resources = Shape.optional(
    .fields([
      "CPU": .integer, "Cores": .integer, "Devices": .any, "DiskMB": .integer, "IOPS": .integer, "MemoryMB": .integer,
      "MemoryMaxMB": .integer, "NUMA": .any, "Networks": .any, "SecretsMB": .integer,
    ]))

  private static let allocatedResources = Shape.record([
    "Shared": .fields(["DiskMB": .integer, "Networks": .any, "Ports": .any]),
    "Tasks": .map(
      .fields([
        "Cpu": .fields(["CpuShares": .integer, "ReservedCores": .any]), "Devices": .any,
        "Memory": .fields(["MemoryMB": .integer, "MemoryMaxMB": .integer]), "Networks": .any,
      ])),
  ])

  private static let taskStates = Shape.map(
    .fields([
      "Events": .list(taskEvent), "Failed": .bool, "FinishedAt": .any, "LastRestart": .any, "Paused": .string,
      "Restarts": .integer, "StartedAt": .any, "State": .string,
    ]))

  private static let taskEvent = Shape.fields([
    "Details": .fields([:]), "DiskLimit": .integer, "DisplayMessage": .string, "DownloadError": .string,
    "DriverError": .string, "DriverMessage": .string, "ExitCode": .integer, "FailedSibling": .string,
    "FailsTask": .bool, "GenericSource": .string, "KillError": .string, "KillReason": .string, "KillTimeout": .integer,
    "Message": .string, "RestartReason": .string, "SetupError": .string, "Signal": .integer, "StartDelay": .integer,
    "TaskSignal": .string, "TaskSignalReason": .string, "Time": .integer, "Type": .string, "ValidationError": .string,
    "VaultError": .string,
  ])
}
