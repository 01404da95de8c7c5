/// What a text looks like. Names say little, because jobs, policies and Consul's settings all end in `.hcl`. Nor can
/// the text be parsed yet, because it may be a template.
enum ContentKind: CaseIterable {
  case job, jobInJSON
  /// It enables a server or a client.
  case agent
  case policy, volume
  /// It has a key that agents have, but may be another program's.
  case settings

  /// The first of the cases that fits; nil for a text that has nothing to do with Nomad.
  init?(of text: String) {
    guard let kind = Self.allCases.first(where: { $0.fits(text) }) else { return nil }
    self = kind
  }

  private func fits(_ text: String) -> Bool {
    func has(_ signs: TextSearch...) -> Bool { signs.allSatisfy { $0.matches(text) } }
    return switch self {
    case .job: has(.jobBlock, .groupOrTask) || has(.jobKey, .taskKey)
    case .jobInJSON: has(.objectStart, .taskGroupsKey)
    case .agent: has(.enabledRole)
    case .policy: has(.ruleBlock, .grant)
    case .volume: has(.volumeType)
    case .settings: has(.featureBlock) || has(.tuningBlock) || has(.agentAttribute)
    }
  }
}

extension TextSearch {
  /// `job "web" {`, but not `job = {`.
  fileprivate static let jobBlock: Self = #"(?m)^\s*job\s+[^=\s].*\{"#
  fileprivate static let groupOrTask: Self = #"\b(group|task)\b"#

  /// `{"job":`, which begins a job file in HCL's JSON syntax.
  fileprivate static let jobKey: Self = #"^\s*\{\s*"job"\s*:"#
  fileprivate static let taskKey: Self = #""task"\s*:"#

  fileprivate static let objectStart: Self = #"^\s*\{"#
  /// `"TaskGroups": [`, as the API has it.
  fileprivate static let taskGroupsKey: Self = #""TaskGroups"\s*:\s*\["#

  /// `client { enabled =` or `"server": [{"enabled":`. A `{{ placeholder }}` may come between, but no inner block.
  fileprivate static let enabledRole: Self =
    #"(?m)(^|[{,])\s*"?(client|server)"?\s*[=:]?[\s\[]*\{([^{}]|\{\{.*\}\})*\benabled"?\s*[=:]"#

  /// `namespace "prod" {` or `node {`, without indentation.
  fileprivate static let ruleBlock: Self =
    #"(?m)^((namespace|host_volume|node_pool) +".*"|node|agent|operator|plugin|quota) *\{"#
  fileprivate static let grant: Self = #"\b(policy|capabilities)\s*="#

  fileprivate static let volumeType: Self = #"(?m)^type\s*=\s*"(csi|host)""#

  /// `plugin "docker" {` or `{"tls": [`.
  fileprivate static let featureBlock: Self =
    #"(?m)(^|\{)\s*"?(client|server|plugin|consul|vault|acl|tls|ui|telemetry|keyring)\b.*[{\[]"#
  /// `ports {`. As a list, such a name is more likely from a Compose file.
  fileprivate static let tuningBlock: Self = #"(?m)^\s*"?(advertise|addresses|ports|limits|autopilot|audit)\b.*\{"#
  fileprivate static let agentAttribute: Self =
    #"(?m)^\s*(data_dir|datacenter|region|bind_addr|trusted_networks|http_api_hosts)\s*="#
}
