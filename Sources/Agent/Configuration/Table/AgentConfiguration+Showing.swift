import Base
import JSON

extension AgentConfiguration {
  /// The value in effect of every setting that has one, by path. Secrets are included.
  var values: [(path: String, value: JSONValue)] {
    SettingBlock.agent.settings().compactMap { path, setting in setting.value.map { (path, $0(self)) } }
  }

  /// The paths of the settings that have another value in `other`, in the order of the table.
  public func differences(from other: AgentConfiguration) -> [String] {
    // Compare these lists directly, because their displayed values redact the arguments of `exec=` entries.
    let changedLists = [
      "server.server_join.retry_join": serverJoin.retry != other.serverJoin.retry,
      "server.server_join.start_join": serverJoin.start != other.serverJoin.start,
      "client.server_join.retry_join": clientJoin.retry != other.clientJoin.retry,
    ]
    return zip(values, other.values)
      .filter { ours, theirs in changedLists[ours.path] ?? (ours.value != theirs.value) }.map(\.0.path)
  }

  /// `config` of `GET /v1/agent/self`, without `Version`: the values in effect under Nomad's names. Making it takes
  /// most of the time that reading a configuration would, so only a running agent does.
  package var answer: JSONObject {
    var object = answer(for: .agent, over: Self.unsupportedFeatureDefaults)
    // These are lists, because Nomad can have several Consul and Vault clusters.
    for name in ["Consuls", "Vaults"] { object[name] = object[name].map { [$0] } }
    object["DevMode"] = .bool(developmentMode)
    object["Files"] = .array(loadedFiles.map(JSONValue.string))
    return object.sorted
  }

  private func answer(for block: SettingBlock, over placeholders: JSONValue?) -> JSONObject {
    var object = placeholders?.object ?? JSONObject()
    for setting in block.keys {
      if case .block(let inner) = setting.kind {
        object[setting.apiName] = .object(answer(for: inner, over: object[setting.apiName]))
      } else if let value = setting.value?(self) {
        object[setting.apiName] = setting.isSecret ? value.redacted : value
      }
    }
    return object.sorted
  }

  /// Placeholder values for Nomad features that nomadd lacks. API clients expect these keys.
  private static var unsupportedFeatureDefaults: JSONValue? {
    try? JSONValue(
      parsing: Array(
        """
        {"Audit": {"Filters": null}, "DisableAnonymousSignature": true,
         "DisableUpdateCheck": true, "EnableSyslog": false, "PluginDir": "", "Plugins": null,
         "Sentinel": {"Imports": null}, "SyslogFacility": "LOCAL0",
         "Client": {"BindWildcardDefaultHostNetwork": true, "CgroupParent": "", "ClientMaxPort": 14512,
           "ClientMinPort": 14000, "GCParallelDestroys": 2, "NoHostUUID": true,
           "TemplateConfig": {"FunctionBlacklist": null}},
         "Consuls": {"AllowUnauthenticated": null, "GRPCAddr": "", "Name": "default", "Namespace": "",
           "ShareSSL": null},
         "Server": {"CSIPluginGCThreshold": "", "CSIVolumeClaimGCThreshold": "", "DeploymentQueryRateLimit": 0,
           "EnabledSchedulers": null, "LicenseEnv": "", "LicensePath": "", "NumSchedulers": null, "ProtocolVersion": 0,
           "RetryInterval": 0, "RetryJoin": [], "RetryMaxAttempts": 0, "Search": {"LimitQuery": 20}, "StartJoin": []},
         "TLSConfig": {"Checksum": "", "KeyLoader": {}, "TLSPreferServerCipherSuites": false},
         "Telemetry": {"CirconusAPIApp": "", "CirconusAPIToken": "", "CirconusAPIURL": "", "CirconusBrokerID": "",
           "CirconusBrokerSelectTag": "", "CirconusCheckDisplayName": "", "CirconusCheckForceMetricActivation": "",
           "CirconusCheckID": "", "CirconusCheckInstanceID": "", "CirconusCheckSearchTag": "",
           "CirconusCheckSubmissionURL": "", "CirconusCheckTags": "", "CirconusSubmissionInterval": "",
           "CollectionInterval": "", "DataDogAddr": "", "DataDogTags": null, "StatsdAddr": "", "StatsiteAddr": ""},
         "Vaults": {"AllowUnauthenticated": null, "ConnectionRetryIntv": 0, "Name": "default", "TaskTokenTTL": "",
           "Token": ""}}
        """.utf8))
  }
}

extension Setting {
  private static let acronyms: Set<Substring> = [
    "acl", "api", "ca", "cni", "cpu", "dns", "gc", "http", "https", "mb", "oidc", "rpc", "tls", "ttl",
  ]

  /// `JobGCThreshold` for `job_gc_threshold`.
  var apiName: String {
    apiNameOverride
      ?? name.split(separator: "_").map {
        Self.acronyms.contains($0) ? $0.uppercased() : $0.prefix(1).uppercased() + $0.dropFirst()
      }.joined()
  }
}

extension JSONValue {
  /// The value with all non-empty content replaced by `<redacted>`.
  fileprivate var redacted: JSONValue {
    guard let object else { return self == "" ? self : "<redacted>" }
    return .object(JSONObject(members: object.members.map { .init(name: $0.name, value: $0.value.redacted) }))
  }
}
