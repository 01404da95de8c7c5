import Foundation
import JSON
import JobSchema
import Testing

/// What keeps the value of a job's field from giving a tenant the rights of whatever acts on it.
enum FieldGuard: CaseIterable {
  /// `JobSeparation` refuses the values that nothing confines. `TenantTests` has a refused job for each such field.
  case admission
  /// `Reach` is asked about the address that is dialled.
  case reach
  /// `ImageOwners` decides who may run what the engine has, and `Reach` which registry it may ask.
  case imageOwners
  /// The submitter's token needs the right to what it names.
  case token
  /// It is looked up only in the job's own namespace, or in the job itself.
  case ownNamespace
  /// `AllocationPath` keeps it in the allocation's directory.
  case allocationPath
  /// It takes effect inside the task's own file system, processes or network.
  case insideTask
  /// A client refuses all but harmless values without its operator's consent.
  case consent
  /// It goes to a Consul, a Vault or a plugin that the operator has connected, whose own rules decide.
  case connectedSystem
  /// Admission makes a task of it before it checks the tasks.
  case asTask
  /// It only chooses among the nodes and their resources.
  case placement
  /// It names nothing outside the job: a label, one of some fixed words, or what the servers set.
  case text

  /// Each line has a block of `JobSchema` and its fields that hold text. `docker` stands for a container's `config`.
  private var rows: String {
    switch self {
    case .admission:
      """
      Task Driver
      NetworkResource Mode
      Port IgnoreCollision
      Service Address Tags CanaryTags
      docker network_mode ipv4_address ipv6_address logging privileged load
      """
    case .reach:
      """
      Service PortLabel AddressMode
      ServiceCheck PortLabel AddressMode
      TaskArtifact GetterSource GetterOptions
      Port Value
      docker ports port_map advertise_ipv6_address
      """
    case .imageOwners: "docker image auth auth_soft_fail force_pull image_pull_timeout"
    case .token:
      """
      Job Namespace
      VolumeRequest Source
      TaskCSIPluginConfig ID Type MountDir StagePublishBaseDir
      """
    case .ownNamespace:
      """
      Job ID ParentID Meta
      TaskGroup Meta
      Task Meta
      Service Name TaskName
      ServiceCheck TaskName
      Template EmbeddedTmpl
      VolumeMount Volume
      ScalingPolicy ID Namespace Target
      WorkloadIdentity Name ServiceName
      ConsulExposePath ListenerPort
      ConsulSidecarService Port
      ConsulUpstream DestinationName
      """
    case .allocationPath:
      """
      TaskArtifact RelativeDest
      Template SourcePath DestPath
      DispatchPayloadConfig File
      WorkloadIdentity Filepath
      """
    case .insideTask:
      """
      Task Env KillSignal
      ServiceCheck Command Args
      ChangeScript Command Args
      Action Command Args
      VolumeMount Destination
      NetworkResource Hostname
      DNSConfig Servers Searches Options
      ConsulProxy LocalServiceAddress
      ConsulUpstream LocalBindAddress LocalBindSocketMode LocalBindSocketPath
      ConsulTransparentProxy ExcludeInboundPorts ExcludeOutboundCIDRs ExcludeUIDs UID
      ConsulGatewayBindAddress Address Name
      ConsulLinkedService CAFile CertFile KeyFile
      docker command args entrypoint work_dir hostname dns_servers dns_search_domains dns_options extra_hosts cap_drop
      docker init interactive tty readonly_rootfs healthchecks cpu_hard_limit cpu_cfs_period pids_limit shm_size
      """
    case .consent:
      """
      Task User Config
      VolumeMount PropagationMode SELinuxLabel
      docker volumes volume_driver mount mounts devices sysctl ulimit storage_opt cap_add security_opt group_add
      docker cgroupns ipc_mode pid_mode userns_mode uts_mode runtime mac_address oom_score_adj
      """
    case .connectedSystem:
      """
      Job ConsulNamespace VaultNamespace ConsulToken VaultToken
      Consul Namespace Cluster Partition
      Vault Policies Role Namespace Cluster
      Secret Provider Path Config Env
      Service Meta CanaryMeta TaggedAddresses Cluster Kind Namespace
      WorkloadIdentity Audience ExtraClaims
      CSIMountOptions FSType MountFlags
      CNIConfig Args
      ScalingPolicy Policy
      ConsulSidecarService Tags Meta
      ConsulProxy Config ExposeConfig
      ConsulExposeConfig Path
      ConsulUpstream Config Datacenter DestinationNamespace DestinationPartition DestinationPeer DestinationType
      ConsulMeshGateway Mode
      ConsulGatewayProxy Config EnvoyDNSDiscoveryType
      ConsulGatewayTLSConfig CipherSuites TLSMaxVersion TLSMinVersion
      ConsulGatewayTLSSDSConfig CertResource ClusterName
      ConsulHTTPHeaderModifiers Add Remove Set
      ConsulIngressListener Protocol
      ConsulIngressService Hosts Name
      ConsulLinkedService Name SNI
      """
    case .asTask: "SidecarTask Name Driver User Config Env Meta KillSignal"
    case .placement:
      """
      Job Region Datacenters NodePool
      MultiregionRegion Name Datacenters NodePool Meta
      Constraint LTarget RTarget Operand version semver regexp set_contains distinct_property
      Constraint is_set is_not_set set_contains_all set_contains_any
      Affinity LTarget RTarget Operand version semver regexp set_contains set_contains_any set_contains_all
      Spread Attribute
      SpreadTarget Value
      RequestedDevice Name
      NUMAResource Affinity Devices
      Port HostNetwork
      NetworkResource Device CIDR IP
      docker cpuset_cpus memory_hard_limit
      """
    case .text:
      """
      Job Name Type Status StatusDescription DispatchIdempotencyToken Payload NomadTokenID SubmittedBy Origin
      TaskGroup Name
      Task Name Kind
      Port Label
      VolumeRequest Name Type AccessMode AttachmentMode
      ScalingPolicy Type
      PeriodicConfig Spec Specs SpecType TimeZone
      ParameterizedJobConfig Payload MetaRequired MetaOptional
      JobUIConfig Description
      JobUILink Label Url
      JobVersionTag Name Description
      JobRelease Commit Inputs Kind Snapshot
      MultiregionStrategy OnFailure
      UpdateStrategy HealthCheck
      MigrateStrategy HealthCheck
      RestartPolicy Mode
      ReschedulePolicy DelayFunction
      DisconnectStrategy Reconcile
      TaskLifecycle Hook
      TaskScheduleCron Start End Timezone
      Service OnUpdate Provider
      ServiceCheck Name Type Path Protocol Advertise InitialStatus Notes TLSServerName Header Method GRPCService Body
      ServiceCheck OnUpdate
      ConsulExposePath Path Protocol
      TaskArtifact GetterHeaders GetterMode
      Vault ChangeMode ChangeSignal
      Template ChangeMode ChangeSignal Perms LeftDelim RightDelim
      WorkloadIdentity ChangeMode ChangeSignal
      Action Name
      Secret Name
      docker labels network_aliases isolation container_exists_attempts
      """
    }
  }

  /// Such as `Service.Address`.
  var fields: [String] {
    rows.split(separator: "\n").flatMap { line in
      let words = line.split(separator: " ")
      return words.dropFirst().map { "\(words[0]).\($0)" }
    }
  }
}

@Suite struct JobFieldGuardTests {
  /// All fields below the block, and whether each holds text.
  private func fields(of schema: BlockSchema) -> [(name: String, isText: Bool)] {
    schema.declared.flatMap { field -> [(name: String, isText: Bool)] in
      switch field.kind {
      case .block(let inner), .defaultedBlock(let inner), .blocks(let inner), .labelledBlocks(let inner):
        fields(of: inner)
      case .text, .texts, .map, .lists, .tree, .any: [("\(schema.name).\(field.name)", true)]
      case .integer, .integers, .flag, .duration: [("\(schema.name).\(field.name)", false)]
      }
    }
  }

  /// The keys are cases of a `switch` and elements of three sets, so only the source lists them.
  private func containerKeys() throws -> [String] {
    let root = URL(filePath: #filePath).appending(path: "../../../..").standardized
    let file = root.appending(path: "Sources/Client/Runner/Docker/DockerConfig.swift")
    let source = try String(contentsOf: file, encoding: .utf8)
    func part(from start: String, to end: String) -> String {
      source.components(separatedBy: start).last?.components(separatedBy: end).first ?? ""
    }
    let cases = part(from: "func read(_ name: String", to: "default:").split(separator: "\n")
      .filter { $0.hasPrefix("    case ") }.map { String($0.prefix { $0 != ":" }) }
    let text = cases.joined() + part(from: "let textKeys", to: "init(")
    return text.components(separatedBy: "\"").enumerated().filter { $0.offset % 2 == 1 }.map { "docker." + $0.element }
  }

  @Test func `each field of a job that can hold a name, a path or an address has one guard`() throws {
    let (declared, keys) = (fields(of: JobFields.declaration.schema), try containerKeys())
    let guarded = FieldGuard.allCases.flatMap(\.fields)
    #expect(keys.count > 40)
    #expect(Set(declared.filter(\.isText).map(\.name) + keys).subtracting(guarded).sorted() == [])
    #expect(Set(guarded).subtracting(declared.map(\.name) + keys).sorted() == [])
    #expect(Set(guarded).count == guarded.count)
  }
}
