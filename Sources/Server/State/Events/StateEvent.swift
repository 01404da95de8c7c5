import Base
import Wire
import Workload

/// A record after a log entry was applied, or as it was before the entry deleted it.
public indirect enum StateEvent: Sendable {
  case node(Node)
  case nodePool(NamedRecord)
  case job(Job, isDeleted: Bool)
  case evaluation(Evaluation)
  case allocation(Allocation)
  case deployment(Deployment)
  case service(ServiceRegistration)
  case variable(ScopedRecord, isDeleted: Bool)
  case access(any StoredACLObject)

  /// The fields that subscribers filter on.
  public struct Subject {
    public let topic: String
    public let key: String
    public var namespace = ""
    public var filterKeys: [String]?
  }

  public var subject: Subject {
    func part(_ topic: String, _ key: String, of job: JobKey, _ more: String...) -> Subject {
      Subject(topic: topic, key: key, namespace: job.namespace, filterKeys: [job.id] + more)
    }
    return switch self {
    case .node(let node): Subject(topic: "Node", key: "\(node.id)")
    case .nodePool(let pool): Subject(topic: "NodePool", key: pool.key)
    case .job(let job, _): Subject(topic: "Job", key: job.key.id, namespace: job.key.namespace)
    case .evaluation(let one): part("Evaluation", "\(one.id)", of: one.jobKey, one.deploymentID?.description ?? "")
    case .allocation(let one): part("Allocation", "\(one.id)", of: one.jobKey, one.deploymentID?.description ?? "")
    case .deployment(let one): part("Deployment", "\(one.id)", of: one.jobKey)
    case .service(let one):
      part("Service", one.key.name, of: JobKey(namespace: one.key.namespace, id: one.jobID), one.service.name)
    case .variable(let one, _): Subject(topic: "Variable", key: one.key.name, namespace: one.key.namespace)
    case .access(let one): one.subject
    }
  }

  /// The record without its secrets.
  public var payload: FieldMap {
    var payload = FieldMap()
    switch self {
    case .node(let node): payload.set("Node") { node.withoutSecret.pack(into: &$0) }
    case .nodePool(let pool): payload.set("NodePool", map: pool.fields)
    case .job(let job, let isDeleted):
      payload.set("Job") { job.pack(into: &$0) }
      if isDeleted { payload.set("Deleted", flag: true) }
    case .evaluation(let one): payload.set("Evaluation") { one.pack(into: &$0) }
    case .allocation(let one): payload.set("Allocation") { one.withoutIdentities.withoutJob.pack(into: &$0) }
    case .deployment(let one): payload.set("Deployment") { one.pack(into: &$0) }
    case .service(let one): payload.set("Service", map: one.fields)
    case .variable(let one, let isDeleted):
      var metadata = one.fields
      for name in ["Data", "KeyID", "Lock"] { metadata.remove(name) }
      payload.set("Metadata", map: metadata)
      payload.set("Deleted", flag: isDeleted)
    case .access(let one): payload.set(type(of: one).storage.payload) { one.withoutSecrets.pack(into: &$0) }
    }
    return payload
  }
}
