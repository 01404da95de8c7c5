import HTTP

/// Decides what of the API's answers may go into a bug report.
///
/// Numbers, switches and the shape of an answer stay. A text stays only if its field is listed here, so a field that is
/// added to the API later is left out until somebody has judged it. Error texts are not listed, because those about a
/// task may quote its command, its output or a URL with a password.
enum DebugFilter {
  private static let harmlessTexts = words(
    """
    ID Name Namespace Region ServerName ServerRegion ServerDC Datacenter Datacenters Node NodeID NodeName NodeClass
    NodePool Addr Address Addresses HTTPAddr Leader Voters Version VersionPrerelease Revision RaftProtocol SerfStatus
    LastContact StableSince Status State SchedulingEligibility SchedulerAlgorithm Type Kind Severity
    Subject Subsystem JobID JobType ParentID ChildID Group TaskGroup Task Service AllocationID VolumeID EvalID
    FollowupEvalID NextAllocation PrevAllocID PrevNodeID PlacedCanaries DeploymentID TriggeredBy PreviousEval NextEval
    BlockedEval DesiredStatus ClientStatus Timestamp StartedAt FinishedAt LastRestart WaitUntil
    RequireProgressBy ForceDeadline NomaddVersion Pool
    build nomadd nomadd_version cluster region dc id role port rpc_addr raft_vsn expect bootstrap nonvoter
    nomad.version nomadd.version nomadd.push kernel.name kernel.version os.name os.version os.cgroups.version cpu.arch
    driver.docker.version driver.podman.version
    host datacenter namespace job task_group task alloc_id node_id node_pool node_class node_status peer_id method
    """)
  /// Fixed words that an error may follow.
  private static let sentences = words("StatusDescription DesiredDescription")
  /// Users choose the keys in these, so one could be named like a harmless field.
  private static let freeFormObjects = words("Meta Env Config Details Job Variables Items Diff Edit")

  private static let harmlessLogFields = words(
    """
    @timestamp @level @module alloc_id eval_id node_id deployment_id volume_id job_id job namespace task node server
    peer member leader id address from to term index tally method duration period attempts count signal type
    exit_code failed code
    """)
  /// These parts of an agent never handle jobs or tasks, so their lines are kept whole.
  private static let clusterModules = words("raft serf memberlist autopilot")

  static func state(_ value: JSONValue) -> JSONValue { keeping(harmlessTexts, of: value) }

  /// The explanations of a quorum are about servers alone.
  static func quorum(_ value: JSONValue) -> JSONValue {
    keeping(harmlessTexts.union(["Summary", "Explanation", "Remedy", "Note"]), of: value)
  }

  /// The agent's version and counters, without its settings.
  static func agent(_ value: JSONValue) -> JSONValue {
    [
      "Version": state(value["config"]?["Version"] ?? .null), "member": state(value["member"] ?? .null),
      "stats": value["stats"] ?? .null,
    ]
  }

  /// A line of a log in JSON. Omitted fields keep their names, so that the reader knows what to ask for.
  static func logLine(_ line: JSONObject) -> JSONValue {
    let module = (line["@module"]?.string ?? "").split(separator: ".")
    if module.first == "nomad", module.contains(where: { clusterModules.contains(String($0)) }) { return .object(line) }
    var result = line
    for (position, member) in line.members.enumerated() where !harmlessLogFields.contains(member.name) {
      result.members[position].value = member.name == "@message" ? opening(of: member.value.string ?? "") : "[omitted]"
    }
    return .object(result)
  }

  /// `name` is that of the nearest field.
  private static func keeping(_ texts: Set<String>, of value: JSONValue, named name: String = "") -> JSONValue {
    switch value {
    case .string(let text) where sentences.contains(name): return opening(of: text)
    case .string(let text): return text.isEmpty || texts.contains(name) ? value : "[omitted]"
    case .array(let elements): return .array(elements.map { keeping(texts, of: $0, named: name) })
    case .object where freeFormObjects.contains(name): return "[omitted]"
    case .object(let object):
      let members = object.members.map {
        JSONObject.Member(name: $0.name, value: keeping(texts, of: $0.value, named: $0.name))
      }
      return .object(JSONObject(members: members))
    default: return value
    }
  }

  /// A sentence up to where a value may begin.
  private static func opening(of text: String) -> JSONValue {
    let start = text.prefix { !":=\"{".contains($0) }
    return .string(start.endIndex == text.endIndex ? text : start + " [omitted]")
  }

  private static func words(_ text: String) -> Set<String> {
    Set(text.split(whereSeparator: \.isWhitespace).map(String.init))
  }
}
