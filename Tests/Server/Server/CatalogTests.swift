import Base
import JSON
import Server
import State
import Testing
import Wire

/// Namespaces, node pools, variables, scaling, search and lists, through their RPCs.
@Suite struct CatalogTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  private func refusal(_ method: RPCMethod, _ fields: JSONObject) throws -> String {
    try #require(throws: RPCErrorMessage.self) { try server.call(method, fields) }.text
  }

  private func register(_ id: JSONValue, pool: JSONValue = "default") throws {
    let task: JSONValue = ["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]
    let group: JSONValue = ["Name": "front", "Count": 1, "Scaling": ["Min": 1, "Max": 5], "Tasks": [task]]
    let job: JSONValue = ["ID": id, "Name": id, "Type": "batch", "NodePool": pool, "TaskGroups": [group]]
    _ = try server.call(.jobRegister, ["Job": job])
  }

  private func apply(_ operation: JSONValue, _ value: JSONValue, at index: JSONValue = 0) throws -> JSONObject {
    try server.call(
      .variablesApply, ["Op": operation, "Var": ["Path": "a/b", "ModifyIndex": index, "Items": ["x": value]]])
  }

  @Test func `a variable is encrypted and only changes at the index that the caller has seen`() throws {
    let index = try #require(try apply("cas", "first secret")["Index"])
    #expect(try apply("cas", "lost")["Conflict"]?["Items"]?["x"] == "first secret")
    #expect(try apply("cas", "second secret", at: index)["Output"]?["CreateIndex"] == index)
    #expect(try apply("delete-cas", "", at: index)["Result"] == "conflict")
    #expect(try server.call(.variablesRead, ["Path": "a/b"])["Data"]?["Items"]?["x"] == "second secret")
    let snapshot = server.state.encodedSnapshot()
    #expect(!String(decoding: snapshot, as: UTF8.self).contains("second secret"))
    let restored = try StateStore(snapshot: snapshot.bytes, index: server.state.lastIndex)
    #expect(restored == server.state && restored.rootKeys.count == 1 && !restored.hasUnsupportedData)
    #expect(try apply("delete", "")["Result"] == "ok")
    #expect(server.state.variables.isEmpty)
  }

  @Test func `settings that nothing would enforce are refused`() throws {
    for key in ["NodePoolConfiguration", "VaultConfiguration", "ConsulConfiguration", "Capabilities"] {
      var namespace: JSONObject = ["Name": "team"]
      namespace[key] = ["Denied": ["a"]]
      let text = try refusal(.namespaceUpsertNamespaces, ["Namespaces": [.object(namespace)]])
      #expect(text.contains(key == "Capabilities" ? "Denied" : key))
    }
  }

  @Test func `namespaces and pools that are in use cannot be deleted`() throws {
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "team"]]])
    _ = try server.call(
      .variablesApply, ["Op": "set", "Var": ["Namespace": "team", "Path": "a", "Items": ["x": "1"]]])
    #expect(try refusal(.namespaceDeleteNamespaces, ["Namespaces": ["team"]]).contains("has variables"))
    _ = try server.call(.nodePoolUpsertNodePools, ["NodePools": [["Name": "edge"], ["Name": "spare"]]])
    try register("web", pool: "edge")
    #expect(try refusal(.nodePoolDeleteNodePools, ["Names": ["edge"]]).contains("non-terminal jobs"))
    _ = try server.call(.nodePoolDeleteNodePools, ["Names": ["spare"]])
    #expect(server.state.nodePools.map(\.name) == ["all", "default", "edge"])
  }

  @Test func `scaling keeps the policy's ID and the newest twenty events`() throws {
    try register("web")
    let id = try #require(try server.call(.scalingListPolicies, [:])["Policies"]?.array?.first?["ID"])
    for _ in 0..<20 { _ = try server.call(.jobScale, ["JobID": "web", "Target": ["Group": "front"]]) }
    _ = try server.call(.jobScale, ["JobID": "web", "Target": ["Group": "front"], "Count": 3])
    let group = try server.call(.jobScaleStatus, ["JobID": "web"])["JobScaleStatus"]?["TaskGroups"]?["front"]
    #expect(group?["Desired"] == 3)
    #expect(group?["Events"]?.array?.count == 20)
    #expect(try server.call(.scalingGetPolicy, ["ID": id])["Policy"]?["Max"] == 5)
    #expect(try server.call(.jobGetJobVersions, ["JobID": "web", "Diffs": true])["Diffs"]?.array?.count == 1)
  }

  @Test func `a fuzzy search says when limit_query has ended it`() throws {
    let server = try LoneServer { $0.search.objectsMax = 2 }
    func search(after path: JSONValue) throws -> JSONObject {
      _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": path, "Items": ["key": "value"]]])
      return try server.call(.searchFuzzySearch, ["Text": "db", "Context": "vars"])
    }
    _ = try search(after: "a/db")
    #expect(try search(after: "b/db")["Truncations"]?["vars"] == false)
    let cut = try search(after: "c/db")
    #expect(cut["Truncations"]?["vars"] == true)
    #expect(cut["Matches"]?["vars"]?.array?.compactMap { $0["ID"]?.string } == ["a/db", "b/db"])
  }

  @Test func `a fuzzy search finds a job's name in any case, and nothing that spans two names`() throws {
    try register("Shop-Of-The-Northern-Region")
    func matches(_ text: JSONValue) throws -> JSONValue? {
      try server.call(.searchFuzzySearch, ["Text": text, "Context": "jobs"])["Matches"]
    }
    let job: JSONValue = ["ID": "Shop-Of-The-Northern-Region", "Scope": ["default", "Shop-Of-The-Northern-Region"]]
    #expect(try matches("hop-of-the-NORTHERN-region")?["jobs"] == [job])
    #expect(try matches("hop-of-the-northern-light")?.object?.members.isEmpty == true)
    #expect(try matches("regionfront")?.object?.members.isEmpty == true)
  }

  @Test func `a huge search text or key of a choice is refused`() throws {
    let text = JSONValue.string("1|" + String(repeating: "a", count: 5000))
    #expect(try refusal(.searchFuzzySearch, ["Text": text, "Context": "jobs"]).contains("the limit is 1024"))
    let query: JSONObject = ["ServiceName": "web", "Choose": text]
    #expect(try refusal(.serviceRegistrationGetService, query).contains("the limit is 4096"))
  }

  @Test func `jobs are searched, filtered and paged`() throws {
    for id: JSONValue in ["api", "web", "worker"] { try register(id) }
    #expect(
      try server.call(.searchPrefixSearch, ["Prefix": "w", "Context": "all"])["Matches"]?["jobs"] == ["web", "worker"])
    #expect(
      try server.call(.searchFuzzySearch, ["Text": "RON", "Context": "jobs"])["Matches"]?["groups"]?.array?.count == 3)
    let first = try server.call(.jobList, ["Filter": #"ID!="api" and Periodic is nil"#, "PerPage": 1])
    #expect(first["Jobs"]?.array?.compactMap { $0["ID"]?.string } == ["web"])
    let rest = try server.call(.jobList, ["NextToken": try #require(first["NextToken"])])
    #expect(rest["Jobs"]?.array?.compactMap { $0["ID"]?.string } == ["worker"])
  }
}
