import Client
import Foundation
import JobFile
import Testing
import Workload

@testable import Runner

/// `job validate` warns by `DriverKeys`, so that list and the drivers must agree about every word in the drivers' code.
@Suite struct DriverKeysTests {
  @Test(arguments: [
    ("raw_exec", ["Processes/RawExecConfig"]), ("exec", ["Processes/ExecConfig"]), ("docker", ["Docker/DockerConfig"]),
    ("podman", ["Docker/DockerConfig", "Docker/DockerConfig+Podman"]),
  ])
  func `a driver accepts exactly the listed keys`(driver: String, files: [String]) throws {
    let keys = try #require(DriverKeys.all[driver])
    let sources = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../../Sources/Client/Runner")
    var words = Set(keys.names)
    for file in files {
      let code = try String(contentsOf: sources.appending(path: file + ".swift"), encoding: .utf8)
      words.formUnion(code.matches(of: /"([a-z0-9_]+)"/).map { String($0.output.1) })
    }
    for word in words.sorted() { #expect(accepts(driver, word) == keys.names.contains(word), "\(word)") }
  }

  /// The system suite `engines` runs its checks on real engines, and each declares its keys with `@shows`.
  @Test(arguments: ["docker", "podman"]) func `every key of a container has a check on real engines`(driver: String)
    throws
  {
    let suite = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../Clusters/jobs/engines")
      .path()
    let code = FileTree.names(in: suite).compactMap { FileBytes.read("\(suite)/\($0)") }.joined()
    let shown = Set(code.matches(of: /@shows\([^)]*\)/).flatMap { $0.output.matches(of: /"([^"]+)"/) }.map(\.output.1))
    func inner(_ keys: DriverKeys) -> [String] { keys.names + keys.blocks.values.flatMap(inner) }
    let keys = try #require(DriverKeys.all[driver])
    // `mounts` is an older name of `mount`.
    let nested = keys.blocks.filter { $0.key != "mounts" }.flatMap { block in
      inner(block.value).map { "\(block.key).\($0)" }
    }
    for key in keys.names + nested {
      #expect(shown.contains(key[...]), "no check in Tests/Clusters/jobs/engines shows \(key)")
    }
  }

  private func accepts(_ driver: String, _ key: String) -> Bool {
    let config = NameMap([(name: key, value: DriverValue.list([]))])
    var task = TaskSpecification(id: TaskID(allocation: AllocationID(high: 1, low: 1), task: "t"))
    (task.driver, task.config) = (driver, config)
    do throws(TaskFailure) {
      switch driver {
      case "raw_exec": _ = try RawExecConfig(config)
      case "exec": _ = try ExecConfig(config)
      default: _ = try DockerConfig(of: task)
      }
      return true
    } catch {
      return error.text != DriverValue.unknown(key).text
    }
  }
}
