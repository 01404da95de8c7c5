import Wire

/// What lists show of a job. It is only written. Nomad's `JobListStub`, in the reply of `Job.List`.
public struct JobStub: Record, Sendable {
  private var job: Job?
  private var summary: JobSummary?
  private var withMeta = false

  public init(_ job: Job, summary: JobSummary?, withMeta: Bool) {
    (self.job, self.summary, self.withMeta) = (job, summary, withMeta)
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    let specification = job?.specification
    field.derived("CreateIndex", job?.createIndex ?? 0)
    field.derived("Datacenters", specification?.datacenters)
    field.derived("ID", specification?.key.id ?? "")
    field.derived("JobModifyIndex", job?.jobModifyIndex ?? 0)
    field("JobSummary", &summary)
    field.derived("Meta", withMeta ? job?.meta : nil, .sparseInJSON)
    field.derived("ModifyIndex", job?.modifyIndex ?? 0)
    field.derived("Multiregion", Untyped())
    field.derived("Name", specification?.name ?? "")
    field.derived("Namespace", specification?.key.namespace ?? "")
    field.derived("NodePool", specification?.nodePool ?? "")
    field.derived("ParameterizedJob", job?.isParameterized == true && specification?.isDispatched == false)
    field.derived("ParentID", specification?.parentID ?? "")
    field.derived("Periodic", job?.isPeriodic == true)
    field.derived("Priority", specification?.priority ?? 0)
    field.derived("Status", job?.status ?? "")
    field.derived("StatusDescription", job?.statusDescription ?? "")
    field.derived("Stop", specification?.isStopped == true)
    field.derived("SubmitTime", job?.submitTime)
    field.derived("Type", specification?.type)
  }
}
