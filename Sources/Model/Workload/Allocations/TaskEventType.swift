/// The values of `TaskEvent.type` that nomadd writes or acts on. They are strings and not cases, because the events of
/// a Nomad client have further types, which must pass through unchanged.
public enum TaskEventType {
  /// The client has learnt of the task.
  public static let received = "Received"
  /// The client is preparing the task's start.
  public static let taskSetup = "Task Setup"
  /// The download of the task's artifacts has begun.
  public static let downloadingArtifacts = "Downloading Artifacts"
  /// A template lacks data, or its change awaits a restart.
  public static let template = "Template"
  /// A message about the task's use of Consul.
  public static let consul = "Consul"
  /// A message about the task's use of Vault.
  public static let vault = "Vault"
  /// A message of the driver, such as the progress of a pull.
  public static let driver = "Driver"
  /// The task runs.
  public static let started = "Started"
  /// The task is sent a signal.
  public static let signaling = "Signaling"
  /// The allocation's network has changed under the task.
  public static let networkChanged = "Network Changed"
  /// The client has reached the servers again.
  public static let reconnected = "Reconnected"
  /// A hook's script has succeeded.
  public static let taskHookMessage = "Task hook message"
  /// An operator, a check, a template or a new token asks for a restart.
  public static let restartSignaled = "Restart Signaled"
  /// The task will start again after a delay.
  public static let restarting = "Restarting"
  /// A task that repeats has ended a run with exit code 0, and will start again. nomadd only.
  public static let repeating = "Repeating"
  /// The restart policy has given up.
  public static let notRestarting = "Not Restarting"
  /// The task is stopped because its group's leader has ended.
  public static let leaderTaskDead = "Leader Task Dead"
  /// A sidecar is stopped because the main tasks have ended.
  public static let mainTasksDead = "Main Tasks Dead"
  /// The task is stopped because another of its group has failed.
  public static let siblingTaskFailed = "Sibling Task Failed"
  /// The stop waits for `shutdown_delay`.
  public static let waitingForShutdownDelay = "Waiting for shutdown delay"
  /// The stop was told to ignore `shutdown_delay`.
  public static let skippingShutdownDelay = "Skipping shutdown delay"
  /// The client has begun to stop the task.
  public static let killing = "Killing"
  /// The task has ended at the client's request.
  public static let killed = "Killed"
  /// The task has exited; the details have its exit code.
  public static let terminated = "Terminated"
  /// A new task without a check does not listen yet, or fails its image's `HEALTHCHECK`. Only nomadd writes it.
  public static let notReady = "Not Ready"
  /// The allocation has not become healthy.
  public static let allocUnhealthy = "Alloc Unhealthy"
  /// The driver could not start the task.
  public static let driverFailure = "Driver Failure"
  /// An artifact could not be fetched.
  public static let failedArtifactDownload = "Failed Artifact Download"
  /// A restarted client could not reattach to the task.
  public static let failedRestoringTask = "Failed Restoring Task"
  /// The task's configuration is invalid.
  public static let failedValidation = "Failed Validation"
  /// The preparation of the task has failed.
  public static let setupFailure = "Setup Failure"
  /// A hook or its script has failed.
  public static let taskHookFailed = "Task hook failed"
}
