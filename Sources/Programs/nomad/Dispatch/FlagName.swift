/// The flags of all commands. Declaring and reading a flag both use these cases, so a misspelt flag does not compile.
enum FlagName: String, CustomStringConvertible {
  case erase
  case acmeCA = "acme-ca"
  case acmeServer = "acme-server"
  case additionalDnsname = "additional-dnsname"
  case additionalDomain = "additional-domain"
  case additionalIpaddress = "additional-ipaddress"
  case address
  case again
  case all
  case allAllocs = "all-allocs"
  case alloc
  case allocs
  case allTasks = "all-tasks"
  case authenticate
  case authMethod = "auth-method"
  case backoff
  case bare
  case batchSize = "batch-size"
  case batchWait = "batch-wait"
  case beside
  case bindName = "bind-name"
  case bindType = "bind-type"
  case byName = "by-name"
  case c
  case ca
  case caCert = "ca-cert"
  case cancel
  case caPath = "ca-path"
  case capitalH = "H"
  case capitalX = "X"
  case check
  case checkIndex = "check-index"
  case cleanupDeadServers = "cleanup-dead-servers"
  case cli
  case client
  case clientCert = "client-cert"
  case clientKey = "client-key"
  case cluster
  case commonName = "common-name"
  case config
  case connect
  case consulNamespace = "consul-namespace"
  case copy
  case country
  case days
  case deadline
  case `default`
  case delay
  case delete
  case description
  case detach
  case detailed
  case diff
  case diffTag = "diff-tag"
  case diffVersion = "diff-version"
  case disable
  case disableUpgradeMigration = "disable-upgrade-migration"
  case dns
  case dnsResolver = "dns-resolver"
  case dnsSkipCheck = "dns-skip-check"
  case domain
  case dryrun
  case dryRun = "dry-run"
  case duration
  case e
  case earlyReturn = "early-return"
  case email
  case enable
  case enableCustomUpgrades = "enable-custom-upgrades"
  case enableRedundancyZones = "enable-redundancy-zones"
  case envFile = "env-file"
  case evalPriority = "eval-priority"
  case evals
  case f
  case filter
  case floatingIP = "floating-ip"
  case force
  case forceColor = "force-color"
  case forceReschedule = "force-reschedule"
  case forget
  case format
  case from
  case full
  case global
  case grep
  case group
  case hcl
  case hcl2Strict = "hcl2-strict"
  case hook
  case host
  case httpPort = "http-port"
  case httpsPort = "https-port"
  case i
  case id
  case idempotencyToken = "idempotency-token"
  case idPrefixTemplate = "id-prefix-template"
  case ignoreSystem = "ignore-system"
  case `in`
  case install
  case input
  case interval
  case item
  case job
  case json
  case keep
  case keepDaily = "keep-daily"
  case keepIneligible = "keep-ineligible"
  case keepLast = "keep-last"
  case keepWeekly = "keep-weekly"
  case key
  case lastContactThreshold = "last-contact-threshold"
  case latest
  case legoImage = "lego-image"
  case list
  case listTemplates = "list-templates"
  case locality
  case localNode = "self"
  case loginToken = "login-token"
  case logLevel = "log-level"
  case lose
  case m
  case maxNodes = "max-nodes"
  case maxPause = "max-pause"
  case maxRetry = "max-retry"
  case maxTokenTTL = "max-token-ttl"
  case maxTrailingLogs = "max-trailing-logs"
  case memoryOversubscription = "memory-oversubscription"
  case meta
  case method
  case minPeers = "min-peers"
  case minQuorum = "min-quorum"
  case minServers = "min-servers"
  case monitor
  case moveVolumes = "move-volumes"
  case n
  case name
  case nameConstraint = "name-constraint"
  case namespace
  case new
  case noColor = "no-color"
  case node
  case nodeClass = "node-class"
  case noDeadline = "no-deadline"
  case nodeID = "node-id"
  case nodeName = "node-name"
  case nodePool = "node-pool"
  case noEntrypoint = "no-entrypoint"
  case noMerge = "no-merge"
  case noShutdownDelay = "no-shutdown-delay"
  case now
  case off
  case only
  case oidcCallbackAddr = "oidc-callback-addr"
  case onError = "on-error"
  case organization
  case organizationalUnit = "organizational-unit"
  case os
  case out
  case output
  case p
  case pageToken = "page-token"
  case passwordFile = "password-file"
  case pauseEvalBroker = "pause-eval-broker"
  case peerAddress = "peer-address"
  case peerID = "peer-id"
  case perPage = "per-page"
  case policy
  case policyOverride = "policy-override"
  case secret
  case postalCode = "postal-code"
  case preemptBatchScheduler = "preempt-batch-scheduler"
  case preemptServiceScheduler = "preempt-service-scheduler"
  case preemptSysbatchScheduler = "preempt-sysbatch-scheduler"
  case preemptSystemScheduler = "preempt-system-scheduler"
  case prepublish
  case preserveCounts = "preserve-counts"
  case preserveResources = "preserve-resources"
  case pretty
  case print
  case priority
  case province
  case prune
  case pull
  case purge
  case quiet
  case quota
  case record
  case recursive
  case region
  case rejectJobRegistration = "reject-job-registration"
  case remove
  case reschedule
  case reveal
  case roleID = "role-id"
  case roleName = "role-name"
  case rollback
  case rolling
  case s
  case schedulerAlgorithm = "scheduler-algorithm"
  case selector
  case server
  case serverID = "server-id"
  case servers
  case serverStabilizationTime = "server-stabilization-time"
  case share
  case shell
  case short
  case showURL = "show-url"
  case since
  case skipCanary = "skip-canary"
  case snapshot
  case steps
  case stale
  case stat
  case state
  case stats
  case status
  case stderr
  case stdout
  case streetAddress = "street-address"
  case t
  case tail
  case task
  case template
  case timeout
  case tlsServerName = "tls-server-name"
  case tlsSkipVerify = "tls-skip-verify"
  case token
  case tokenLocality = "token-locality"
  case tokenNameFormat = "token-name-format"
  case traefikImage = "traefik-image"
  case trustedProxy = "trusted-proxy"
  case ttl
  case tutorial
  case type
  case uploadTimeout = "upload-timeout"
  case ui
  case undo
  case unset
  case until
  case updateServers = "update-servers"
  case url
  case use
  case `var`
  case varFile = "var-file"
  case vaultNamespace = "vault-namespace"
  case verbose
  case version
  case volumeName = "volume-name"
  case wait
  case withVars = "with-vars"
  case write
  case y
  case yes

  /// The flag as it is typed, without the dash.
  var description: String { rawValue }
}
