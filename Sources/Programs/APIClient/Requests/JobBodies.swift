/// A request to register, plan or validate a job.
package enum JobRequestField: String, BodyField {
  case job = "Job"
  case submission = "Submission"
  case diff = "Diff"
  case enforceIndex = "EnforceIndex"
  case jobModifyIndex = "JobModifyIndex"
  case evalPriority = "EvalPriority"
  case policyOverride = "PolicyOverride"
  case lose = "Lose"
  case preserveCounts = "PreserveCounts"
  case preserveResources = "PreserveResources"
}

/// The source of a job, which the servers store with its version.
package enum SubmissionField: String, BodyField {
  case source = "Source"
  case format = "Format"
  case variableFlags = "VariableFlags"
  case variables = "Variables"
}

/// The parts of a stored job, group or task that the CLI changes before it sends the job back.
package enum JobEditField: String, BodyField {
  case constraints = "Constraints"
  case config = "Config"
  case meta = "Meta"
  case stop = "Stop"
  case tasks = "Tasks"
  case taskGroups = "TaskGroups"
  case update = "Update"
}

/// The `update` block of a job or a task group.
package enum UpdateStrategyField: String, BodyField {
  case canary = "Canary"
  case autoPromote = "AutoPromote"
}

/// A constraint of a job.
package enum ConstraintField: String, BodyField {
  case lTarget = "LTarget"
  case operand = "Operand"
  case rTarget = "RTarget"
}

/// A request to revert a job to an earlier version.
package enum RevertField: String, BodyField {
  case jobID = "JobID"
  case jobVersion = "JobVersion"
  case lose = "Lose"
  case skipCanaries = "SkipCanaries"
}

/// A request to change a task group's count.
package enum ScaleField: String, BodyField {
  case count = "Count"
  case target = "Target"
  case lose = "Lose"
  case message = "Message"
  case policyOverride = "PolicyOverride"
  case jobModifyIndex = "JobModifyIndex"
}

/// The task group to scale.
package enum ScaleTargetField: String, BodyField {
  case job = "Job"
  case group = "Group"
}

/// A request to dispatch a parameterized job.
package enum DispatchField: String, BodyField {
  case jobID = "JobID"
  case payload = "Payload"
  case meta = "Meta"
  case priority = "Priority"
  case idPrefixTemplate = "IdPrefixTemplate"
}

/// A request to create an evaluation for a job.
package enum EvaluateField: String, BodyField {
  case jobID = "JobID"
  case evalOptions = "EvalOptions"
}

/// The options of a requested evaluation.
package enum EvaluateOptionField: String, BodyField {
  case forceReschedule = "ForceReschedule"
}

/// A request to tag a job version.
package enum VersionTagField: String, BodyField {
  case version = "Version"
  case description = "Description"
}

/// A request to promote, pause, resume, fail or unblock a deployment.
package enum DeploymentField: String, BodyField {
  case deploymentID = "DeploymentID"
  case all = "All"
  case groups = "Groups"
  case pause = "Pause"
}

/// A request to restart tasks of an allocation.
package enum TaskRestartField: String, BodyField {
  case taskName = "TaskName"
  case allTasks = "AllTasks"
}

/// A request to signal tasks of an allocation.
package enum TaskSignalField: String, BodyField {
  case task = "Task"
  case signal = "Signal"
}

/// A request to override a task's schedule.
package enum TaskPauseField: String, BodyField {
  case task = "Task"
  case scheduleState = "ScheduleState"
}
