import ACL
import Base
import History
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// A closed region with the tenant `acme`, and the operator's namespaces `default` and `staging`.
@Suite struct TenantTests {
  private let server: LoneServer
  private let token: String
  private static let rules = """
    namespace "acme" { policy = "write" }
    host_volume "acme--*" { policy = "write" }
    node { policy = "read" }
    """

  init() throws {
    server = try LoneServer.withACLs { $0.privateNetwork = PrivateNetwork("10.92.0.0/21") }
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "acme"], ["Name": "staging"]]])
    token = try server.token(Self.rules)
    try put("nomadd/network", ["separation": "closed"])
  }

  private func put(_ path: JSONValue, in namespace: JSONValue = "default", _ items: JSONValue) throws {
    let variable: JSONValue = ["Namespace": namespace, "Path": path, "Items": items]
    _ = try server.call(.variablesApply, ["Op": "set", "Var": variable, "Namespace": namespace])
    server.pass(.seconds(1))
  }

  private func allow(_ words: JSONValue) throws {
    try put("nomadd/network", ["separation": "closed", "tenants": "acme", "acme/web": words])
  }

  private func job(
    in namespace: JSONValue = "acme", group: JSONObject = [:], driver: JSONValue = "docker", _ more: JSONObject = [:]
  ) -> JSONObject {
    var config: JSONObject = ["docker", "podman"].contains(driver) ? ["image": "a"] : ["command": "a"]
    for member in more.members { config[member.name] = member.value }
    var request = registration(
      "web", ["Namespace": namespace], group: group, task: ["Driver": driver, "Config": .object(config)])
    request["Namespace"] = namespace
    return request
  }

  private func service(_ more: JSONObject) -> JSONObject {
    [
      "Services": [
        .object(JSONObject(members: (["Name": "s", "Provider": "nomad"] as JSONObject).members + more.members))
      ]
    ]
  }

  /// Empty if the job is admitted.
  private func refusal(of job: JSONObject, as token: String = LoneServer.management) -> String {
    do { _ = try server.call(.jobRegister, job, as: token) } catch { return "\(error)" }
    return ""
  }

  /// Each has its row in `FieldGuard.admission`, and the privileges that it needs.
  private var unconfined: [(field: String, needs: String, job: JSONObject)] {
    let (network, bridge) = ("jobs hosts metadata", ["Networks": [["Mode": "bridge"]]] as JSONObject)
    let tags: JSONValue = ["traefik.http.middlewares.m.ForwardAuth.address=http://a"]
    let port: JSONValue = ["Label": "p", "Value": 9100, "IgnoreCollision": true]
    return [
      ("Task.Driver", network, job(driver: "exec")), ("Task.Driver", "root", job(group: bridge, driver: "raw_exec")),
      ("NetworkResource.Mode", network, job(group: ["Networks": [["Mode": "cni/lan"]]])),
      ("Port.IgnoreCollision", "jobs", job(group: ["Networks": [["ReservedPorts": [port]]]])),
      ("Service.Address", "jobs hosts", job(group: service(["Address": "10.92.1.2"]))),
      ("Service.Tags", network, job(group: service(["Tags": tags]))),
      ("Service.CanaryTags", network, job(group: service(["CanaryTags": tags]))),
      ("docker.network_mode", network, job(["network_mode": "host"])),
      ("docker.network_mode", network, job(["network_mode": "lan"])),
      ("docker.network_mode", network, job(["network_mode": "${meta.mode}"])),
      ("docker.network_mode", "root " + network, job(["${meta.key}": "host"])),
      ("docker.ipv4_address", "jobs", job(["ipv4_address": "10.92.1.2"])),
      ("docker.ipv6_address", "jobs", job(["ipv6_address": "fd00::2"])),
      ("docker.logging", network, job(["logging": [["type": "syslog"]]])),
      ("docker.logging", network, job(["logging": ["config": [["syslog-address": "tcp://a:1"]]]])),
      ("docker.privileged", "root", job(["privileged": true])), ("docker.load", "root", job(["load": "a.tar"])),
      ("docker.load", "root", job(driver: "podman", ["image": "oci-archive:local/a"])),
      ("docker.load", "root", job(driver: "podman", ["image": "docker${meta.rest}"])),
    ]
  }

  @Test func `a tenant stays in its namespace, unless the operator allows a setting by name`() throws {
    #expect(Set(unconfined.map(\.field)) == Set(FieldGuard.admission.fields))
    for (field, needs, job) in unconfined {
      let words = needs.split(separator: " ")
      try allow(.string(NetworkPrivilege.allCases.map(\.rawValue).filter { $0 != words[0] }.joined(separator: ",")))
      // A tenant can enter what the operator has submitted.
      for submitter in [token, LoneServer.management] {
        let text = refusal(of: job, as: submitter)
        #expect(text.contains("nomad network allow -namespace acme web \(needs)"), "\(field): \(text)")
      }
      try allow(.string(words.joined(separator: ",")))
      // No node here has a CNI network.
      let text = refusal(of: job, as: token)
      #expect(text == "" || text.contains("which no node of this region has"), "\(field): \(text)")
    }
  }

  @Test func `what can be confined needs nothing`() {
    let jobs = [
      job(), job(["network_mode": "bridge", "privileged": false]), job(driver: "podman", ["image": "app:${meta.tag}"]),
      job(["logging": ["type": "local", "config": ["max-size": "1m"]]]),
      job(group: ["Networks": [["Mode": "bridge"]]], driver: "exec"),
    ]
    for job in jobs { #expect(refusal(of: job, as: token) == "") }
  }

  @Test func `a policy for one namespace makes it a tenant, which it stays without the policy`() throws {
    #expect(server.state.separation.tenants == ["acme"])
    _ = try server.policy(#"namespace "*" { policy = "write" }"#)
    _ = try server.policy(#"namespace "default" { policy = "write" }"#)
    _ = try server.policy(#"namespace "staging" { policy = "read" }"#)
    for namespace: JSONValue in ["default", "staging"] {
      #expect(refusal(of: job(in: namespace, driver: "raw_exec")) == "")
    }
    let policy = try server.policy(#"namespace "st*" { policy = "write" }"#)
    server.pass(.seconds(1))
    _ = try server.call(.aclDeletePolicies, ["Names": [.string(policy)]])
    server.pass(.seconds(1))
    #expect(server.state.separation.tenants == ["acme", "staging"])
    let found = SeparationService.unseparatedJobs(server.state.separation, in: server.state, rights: .management)
    #expect(found.map(\.namespace) == ["staging"] && found[0].cause.contains("raw_exec"))
    #expect(server.state.job(JobKey(namespace: "staging", id: "web"))?.isStopped == false)
    try put("nomadd/network", ["separation": "open", "tenants": "acme"])
    #expect(refusal(of: job(driver: "raw_exec"), as: token) == "")
  }

  @Test func `a tenant's identity reads the services of its own namespace only`() {
    func reads(_ namespace: String, from own: String) -> Bool {
      let task = TaskScope(namespace: own, job: "web", group: "g", task: "t")
      var caller = Caller(address: .loopback, identity: .workload(task), rights: .none)
      caller.rights.isTenant = caller.isTenant(in: server.state)
      return caller.may(RPCMethod.serviceRegistrationGetService.permission, on: .init(namespace: namespace))
    }
    #expect(reads("acme", from: "acme") && !reads("default", from: "acme"))
    #expect(reads("acme", from: "staging") && reads("acme", from: "ingress"))
  }

  @Test func `a tenant finds no other namespace's volume on a node, even by a filter`() throws {
    let names = ["acme--data", "default--shop-data"]
    try server.addNode(
      volumes: .object(JSONObject(members: names.map { .init(name: $0, value: ["Name": .string($0), "Path": "/a"]) })))
    let filter: JSONValue = #""default--shop-data" in HostVolumes"#
    let calls: [(RPCMethod, JSONObject)] = [(.nodeGetNode, ["NodeID": LoneServer.nodeID]), (.nodeList, [:])]
    for (secret, shown) in [(token, [names[0]]), (LoneServer.management, names)] {
      for (method, fields) in calls {
        let text = JSONValue.object(try server.call(method, fields, as: secret)).text()
        #expect(names.filter(text.contains) == shown)
      }
      #expect(try server.call(.nodeList, ["Filter": filter], as: secret)["Nodes"]?.array?.count ?? 0 == shown.count - 1)
    }
  }

  @Test func `a namespace takes its belongings with it, and no backup is deleted`() throws {
    try allow("hosts")
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "ingress"]]])
    try put("settings", in: "ingress", ["domains": "a.com=acme b.com=default c.com=not-acme", "http_port": "80"])
    #expect(refusal(of: job()) == "")
    _ = try server.call(.jobDeregister, ["JobID": "web", "Namespace": "acme"])
    var history = VolumeHistory()
    (history.volume.config.id, history.volume.config.namespace) = ("v", "acme")
    history.snapshots = [VolumeSnapshot()]
    server.drive { machine, _, effects in
      #expect(throws: Never.self) { try OwnTables.histories.write(history, id: "v", &machine.core, &effects) }
    }
    server.pass(.seconds(5))
    func backups(as secret: String) throws -> Int {
      try server.call(.nomaddVolumeBackups, ["Namespace": "acme"], as: secret)["Volumes"]?.array?.count ?? 0
    }
    #expect(try backups(as: token) == 1 && NamespaceRemains.historyStart(of: "acme", in: server.state) == 0)

    _ = try server.call(.namespaceDeleteNamespaces, ["Namespaces": ["acme"]])
    let deletedAt = server.now.wall.unixMilliseconds
    server.pass(.seconds(1))
    #expect(server.state.separation.tenants == [] && server.state.separation.jobs == [])
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "acme"]]])
    #expect(server.state.jobs(in: "acme", narrowedTo: "").isEmpty)
    #expect(server.state.evaluations(of: JobKey(namespace: "acme", id: "web")).isEmpty)
    #expect(try backups(as: token) == 0 && backups(as: LoneServer.management) == 1)
    let read: JSONObject = ["Namespace": "acme", "Action": "list-files", "VolumeID": "v"]
    #expect(try server.denies(.nomaddChangeVolume, read, as: token))
    #expect(try NamespaceRemains.historyStart(of: "acme", in: server.state) == deletedAt)
    let settings = try server.state.decrypted(ScopedName("settings", in: "ingress"))?.items
    #expect(settings == ["domains": "b.com=default c.com=not-acme", "http_port": "80"])
  }

  @Test(arguments: [30_000, 400_000, 86_400_000, 600_000_000] as [Int64])
  func `no step of a later namespace's usage begins before the deletion`(age: Int64) {
    let now: Int64 = 1_800_000_001_234
    let part = UsageReads.part(of: Period(since: 0, until: now), from: now - age)
    #expect(part.map { UsageReport(covering: $0).period.since >= now - age } == true)
    #expect(UsageReads.part(of: Period(since: 0, until: now), from: now - 1000) == nil)
  }

  @Test func `auto_revert brings back no version that would now be refused`() throws {
    try allow("root")
    #expect(refusal(of: job(["privileged": true])) == "")
    try allow("jobs")
    #expect(refusal(of: job(), as: token) == "")
    let marking: JSONObject = ["Namespace": "acme", "JobID": "web", "JobVersion": 0, "Stable": true]
    #expect(try server.denies(.jobStable, marking, as: token))
  }

  @Test func `an ineligible node gets no copy of an image`() throws {
    try server.addNode(attributes: JSONObject(members: [.init(name: PushedImage.attribute, value: "amd64")]))
    _ = try server.call(
      .nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "ready"], as: LoneServer.secret.string ?? "")
    var holders = ImageHolders()
    holders.refresh(from: server.state)
    #expect(holders.receivers(for: PushedImage(), at: .start).count == 1)
    _ = try server.call(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": "ineligible"])
    holders.refresh(from: server.state)
    #expect(holders.receivers(for: PushedImage(), at: .start).isEmpty && holders.nodes.count == 1)
  }
}
