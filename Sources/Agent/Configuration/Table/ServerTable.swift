import API
import AgentSettings
import Base
import JobRules
import Raft
import Region
import Server

extension SettingBlock {
  static let server = SettingBlock(
    repeats: true, if: \.isServer, membership + raft + heartbeats + jobs + serverBlocks + [keyRotation],
    ignoredSilently: ["start_timeout"],
    ignoredWithWarning: [
      "csi_volume_claim_gc_interval", "csi_volume_claim_gc_threshold", "csi_plugin_gc_threshold",
      "root_key_gc_interval", "root_key_gc_threshold", "num_schedulers",
      "enabled_schedulers", "deploy_query_rate_limit", "license_path", "raft_boltdb", "raft_logstore",
      "plan_rejection_tracker", "plan_apply_pipeline", "log_file", "non_production",
    ])

  private static let keyRotation = Setting(
    "root_key_rotation_threshold", .duration.zeroMeansDefault.atLeast(.hours(1)).atMost(.hours(10 * 365 * 24)),
    optional: \.server.rootKeyLifetime,
    "A new root key takes over this often, an hour at least; old ones stay until they are removed. Default: never.")

  private static let membership: [Setting] = [
    Setting("enabled", .boolean, effectiveValue: \.isServer, "This agent is a server."),
    Setting(
      "bootstrap_expect", .integer, \.server.region.bootstrapExpect,
      "How many servers form the first quorum, the same on each; 0: wait to be added."),
    Setting("data_dir", .directory, optional: \.serverDirectory, "Default: `server` in the agent's `data_dir`."),
    Setting("start_join", .list(of: .text).merged(as: .appendedList), "An older form of `server_join`."),
    Setting("retry_join", .list(of: .text).merged(as: .appendedList), "An older form of `server_join`."),
    Setting("retry_max", SettingType<Int>.integer, "An older form of `server_join`."),
    Setting("retry_interval", .duration, "An older form of `server_join`."),
    Setting(
      "encrypt", .gossipKey, optional: \.gossipKey,
      "Encrypts gossip: 16, 24 or 32 bytes in base64, the same in all regions. Used until a keyring file exists."
    ).secret,
    Setting(
      "rejoin_after_leave", .boolean, \.server.region.rejoinAfterLeave, "Rejoin the cluster after a graceful leave."),
    Setting(
      "protocol_version",
      SettingType<Int>.integer.checked {
        $0 > 1 ? "Protocol version '\($0)' too high. Must be in range: [1, 1]; remove protocol_version" : nil
      }, "There is only 1."),
    Setting(
      "authoritative_region", .text, \.acl.authoritativeRegion,
      "The region that owns policies and global tokens. Default: this one."),
    Setting(
      "federates_with", .list(of: .text), optional: \.server.region.federation,
      "The other regions that may share gossip with this one. Default: all."),
    Setting("non_voting_server", .boolean.negated, \.server.region.isVoter, "Holds the state, but does not vote."),
    Setting("witness", .boolean, \.server.region.isWitness, "Votes, but leads only while no other server can."),
    Setting("redundancy_zone", .text, \.server.region.redundancyZone, "See `enable_redundancy_zones`."),
    Setting("upgrade_version", .text, \.server.region.upgradeVersion, "Announced for Nomad Enterprise servers."),
  ]

  private static let raft: [Setting] = [
    Setting(
      "raft_protocol",
      SettingType<Int>.integer.defaulting(at: 0).checked {
        $0 == 2 || $0 == 3 ? nil : "raft_protocol is \($0), but nomadd supports 2 and 3; use 3, or remove it"
      }, \.server.region.raftProtocol, "2 or 3."),
    Setting(
      "raft_multiplier",
      SettingType<Int>.integerKeepingZero.atLeast(1).checked {
        $0 > 10 ? "raft_multiplier cannot be \($0). Must be between 1 and 10; lower it" : nil
      }, \.server.region.raftMultiplier, "1 to 10: stretches Raft's timeouts, for slow hosts or links."),
    Setting(
      "raft_snapshot_threshold", .integer, \.server.region.raftLimits.snapshotThreshold,
      "Entries after which a snapshot is due."),
    Setting(
      "raft_snapshot_interval",
      .durationShownAsText.checked {
        $0 > .milliseconds(5) ? nil : "{key} must be greater than 5ms; raise it, or remove it for 120s"
      }, \.server.snapshotInterval, "The least time between two snapshots, unless the log grows fast."),
    Setting(
      "raft_trailing_logs", .integer, \.server.region.raftLimits.trailingEntries,
      "Entries that are kept behind a snapshot, for followers that lag."),
  ]

  private static let heartbeats: [Setting] = [
    Setting("heartbeat_grace", .duration, \.server.heartbeatGrace, "How late a heartbeat may be."),
    Setting("min_heartbeat_ttl", .duration, \.server.heartbeatMinimumTTL, "The least time between two heartbeats."),
    Setting(
      "max_heartbeats_per_second", .decimal, \.server.heartbeatsPerSecond,
      "The most heartbeats per second from all clients together; their intervals grow to stay below it."),
    Setting(
      "failover_heartbeat_ttl", .duration, optional: \.server.heartbeatFailoverTTL,
      "The time that clients get after a change of leaders. Default: the longest that a heartbeat can take."),
    Setting(
      "node_gc_threshold", .durationShownAsText, \.server.nodeGCThreshold,
      "Garbage-collect nodes that have been down this long."),
    Setting("max_nodes", .integer, \.server.nodesMax, "The most nodes that may register."),
  ]

  private static let jobs: [Setting] = [
    Setting(
      "job_gc_interval", .durationShownAsText.atLeast(.seconds(1)), \.server.retention.interval,
      "How often garbage is collected."),
    Setting("job_gc_threshold", .durationShownAsText, \.server.retention.jobs, "How long dead jobs are kept."),
    Setting(
      "eval_gc_threshold", .durationShownAsText, \.server.retention.evaluations,
      "How long finished evaluations are kept."),
    Setting(
      "batch_eval_gc_threshold", .durationShownAsText, \.server.retention.batchEvaluations, "The same for batch jobs."),
    Setting(
      "deployment_gc_threshold", .durationShownAsText, \.server.retention.deployments, "The same for deployments."),
    Setting(
      "acl_token_gc_threshold", .durationShownAsText.zeroMeansDefault, \.acl.tokenGCThreshold,
      "The same for expired tokens."),
    Setting(
      "job_max_priority", .integer.defaulting(at: 0).within(100...32766, "between 100 and 32766"),
      \.server.admission.priorityMax,
      "The highest priority that a job may have."),
    Setting(
      "job_default_priority", .integer.defaulting(at: 0), \.server.admission.defaultPriority,
      "The priority of jobs that set none."),
    Setting(
      "image_quota", .size, \.server.retention.imageBytesMax,
      "The most bytes of pushed images in one namespace; 0: accept none."),
    Setting(
      "job_max_count", .integerKeepingZero, \.server.admission.countMax, "The most allocations of one job; 0: no limit."
    ),
    Setting(
      "job_max_source_size", .size, \.server.retention.sourceBytesMax,
      "The largest job source that is stored; 0: store none."),
    Setting(
      "job_max_total_size", .size, \.server.admission.totalBytesMax,
      "The most bytes of server state that one job's allocations may take; 0: no limit."),
    Setting(
      "job_tracked_versions", .integer, optional: \.server.retention.versions,
      "Versions that are kept of each job. Default: 6."),
    Setting("oidc_issuer", .text, \.server.identityIssuer, "The claim `iss` of identities."),
    Setting("enable_event_broker", .overridableBoolean, \.servesEvents, "Serve `/v1/event/stream`."),
    Setting(
      "event_buffer_size", .integerKeepingZero.atLeast(1), \.server.eventBufferSize,
      "Lines of events that are kept for later subscribers."),
  ]

  private static let serverBlocks: [Setting] = [
    Setting("server_join", join(\.serverJoin), "Other servers, at their gossip ports."),
    Setting("backup", backup, "The backups that this server keeps."),
    Setting("alerts", alerts, "Notifications when a problem begins and ends. Give every server the same."),
    Setting("client_introduction", introduction, "Which new clients may register."),
    Setting("default_scheduler_config", scheduler, "Initial values, which the first leader of a region writes."),
    Setting("search", search, "Fuzzy search."),
  ]

  /// The `server_join` block of a server or a client. `JoinSettings` parses its values, so these rows only check types
  /// and show the result.
  static func join(_ join: any KeyPath<AgentConfiguration, JoinSettings> & Sendable) -> SettingBlock {
    func row<Value>(
      _ name: String, _ type: SettingType<Value>, _ help: String, _ value: @escaping @Sendable (JoinSettings) -> Value
    ) -> Setting {
      var setting = Setting(name, type, help)
      setting.value = { type.show(value($0[keyPath: join])) }
      return setting
    }
    return SettingBlock([
      row(
        "retry_join", .list(of: .text),
        "Tried until one answers: addresses, names, `provider=NAME ...`, `exec=PROGRAM` or `file=PATH`."
      ) { $0.retry.map(\.text) },
      row("start_join", .list(of: .text), "A new server ends if none answers, unless it is one. Servers only.") {
        $0.start.map(\.text)
      },
      row("retry_max", .integer, "Intervals after which a new agent ends; 0: never.") { $0.retryMax }
        .shown(as: "RetryMaxAttempts"),
      row("retry_interval", .duration, "Time between attempts.") { $0.retryInterval },
    ])
  }

  private static let backup = SettingBlock([
    Setting("enabled", .overridableBoolean, \.server.backup.isEnabled, "Take backups."),
    Setting(
      "interval", .durationShownAsText.atLeastOneSecond, \.server.backup.interval,
      "The time from one backup to the next."),
    Setting(
      "retain",
      SettingType<Int>.integerKeepingZero.checked {
        $0 >= 1 ? nil : "{key} must be at least 1; to keep no backups, set enabled = false"
      }, \.server.backup.retained, "How many backups of the current cluster are kept."),
    Setting(
      "directory", .directory, optional: \.server.backup.directory, "Default: `backups` in the agent's `data_dir`."),
    Setting(
      "command", .list(of: .text), \.server.backup.command,
      "A program and its arguments to copy each backup. The backup's path replaces `{file}`, or is appended."
    ).secret,
    Setting(
      "command_timeout", .durationShownAsText.atLeastOneSecond, \.server.backup.commandTimeout,
      "The command is killed after this time, and has failed."),
  ])

  private static let scheduler = SettingBlock(
    [
      Setting(
        "scheduler_algorithm", .oneOf("binpack", "spread"), \.scheduler.algorithm,
        "Bin-pack allocations, or spread them across nodes."),
      Setting(
        "memory_oversubscription_enabled", .boolean, \.scheduler.allowsMemoryOversubscription,
        "Tasks may have a `memory_max`."),
      Setting("preemption_config", preemption, "Which job types may preempt jobs of lower priority."),
      Setting(
        // The reason is shown after the word "nomadd", in the error with which the agent refuses to start.
        "reject_job_registration", refused: .equals(true), "takes it only from `nomad operator scheduler set-config`"),
    ],
    ignoredWithWarning: ["pause_eval_broker", "node_limit_for_feasibility_checks"])

  private static let preemption = SettingBlock([
    Setting("system_scheduler_enabled", .overridableBoolean, \.scheduler[preempts: "system"], "System jobs."),
    Setting("sysbatch_scheduler_enabled", .overridableBoolean, \.scheduler[preempts: "sysbatch"], "System batch jobs.")
      .shown(as: "SysBatchSchedulerEnabled"),
    Setting("batch_scheduler_enabled", .overridableBoolean, \.scheduler[preempts: "batch"], "Batch jobs."),
    Setting("service_scheduler_enabled", .overridableBoolean, \.scheduler[preempts: "service"], "Services."),
  ])

  private static let search = SettingBlock([
    Setting("fuzzy_enabled", .overridableBoolean, \.server.search.isEnabled, "Serve `/v1/search/fuzzy`."),
    Setting(
      "limit_query", .integer.atLeast(1), \.server.search.objectsMax,
      "Objects of each kind that a search looks into. If there are more, its answer says that it is truncated."),
    Setting("limit_results", .integer.atLeast(1), \.server.search.resultsMax, "Results of each kind."),
    Setting("min_term_length", .integer, \.server.search.lengthMin, "Shorter terms are refused."),
  ])
}

extension SettingType where Value == Interval {
  var atLeastOneSecond: Self {
    checked { $0 >= .seconds(1) ? nil : "{key} must be at least 1s; raise it, or remove it" }.atMost(.hours(365 * 24))
  }
}

extension SettingType where Value == [UInt8] {
  /// Validation errors never contain the key itself, because they end up in logs.
  fileprivate static var gossipKey: Self {
    SettingType<String>.text.converted { text throws(InvalidSettingValue) in
      let remedy = "use 16, 24 or 32 random bytes in base64, such as the output of \"openssl rand -base64 32\""
      guard let key = try? Base64.decode(text) else {
        throw InvalidSettingValue("Invalid encryption key: illegal base64 data; \(remedy)")
      }
      guard [16, 24, 32].contains(key.count) else {
        throw InvalidSettingValue(
          "Invalid encryption key: key size must be 16, 24 or 32 bytes, not \(key.count); \(remedy)")
      }
      return key
    } back: {
      Base64.encode($0.bytes)
    }
  }
}
