import Foundation
import HTTP
import Testing
import Workload

@testable import Client
@testable import Runner

/// How many public job files a client with default settings turns away.
@Suite struct ConsentCountTests {
  private static let id = RunnerHost.task("t", "").id
  /// The folder with those files, which this repository does not contain.
  private static let corpus = ProcessInfo.processInfo.environment["CORPUS"]

  /// The keys of `config` that need consent, each tried by itself, and `user` if that is ruled out.
  private func refusedKeys(of posted: JSONValue) -> [String] {
    var task = TaskSpecification(id: Self.id)
    task.driver = posted["Driver"]?.string ?? ""
    task.memoryMB = 64
    guard ["exec", "docker", "podman"].contains(task.driver) else { return [] }
    let keys = (posted["Config"]?.object?.members ?? []).filter { member in
      var task = task
      task.config[task.driver == "exec" ? "command" : "image"] = .text("busybox")
      task.config[member.name] = DriverValue(member.value)
      return ConsentTests.refusal(of: task)?.contains("in the client's plugin") == true
    }
    task.user = posted["User"]?.string ?? ""
    return keys.map(\.name) + ((try? TaskRestrictions().check(task)) == nil ? ["user"] : [])
  }

  @Test(.enabled(if: corpus != nil, "needs CORPUS"))
  func `ordinary public job files need no consent`() throws {
    let folder = URL(filePath: try #require(Self.corpus)).appending(path: "jobs")
    let registered = try FileManager.default.contentsOfDirectory(atPath: folder.path).filter {
      $0.hasSuffix(".stored.json")
    }
    let refusals = try registered.map { name -> Set<String> in
      let file = folder.appending(path: name.replacingOccurrences(of: ".stored", with: ""))
      let text = try String(contentsOf: file, encoding: .utf8)
        .replacingOccurrences(of: "${NOMAD_ALLOC_ID}", with: "\(Self.id.allocation)")
      let job = try JSONValue(parsing: Array(text.utf8))["Job"]
      let tasks = (job?["TaskGroups"]?.array ?? []).flatMap { $0["Tasks"]?.array ?? [] }
      return Set(tasks.flatMap(refusedKeys))
    }
    let jobsByKey = Dictionary(refusals.joined().map { ($0, 1) }, uniquingKeysWith: +)
    let expected = [
      "volumes": 21, "mount": 18, "mounts": 4, "privileged": 19, "cap_add": 6, "pid_mode": 2, "ipc_mode": 1,
      "userns_mode": 1,
    ]
    #expect(refusals.count == 198)
    #expect(refusals.count { !$0.isEmpty } == 51)
    let usualReasons = ["volumes", "mount", "mounts", "privileged", "cap_add"]
    #expect(refusals.allSatisfy { $0.isEmpty || !$0.isDisjoint(with: usualReasons) })
    #expect(jobsByKey == expected)
  }
}
