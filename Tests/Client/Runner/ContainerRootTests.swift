import Reactor
import Testing

@testable import Runner

@Suite struct ContainerRootTests {
  private func irregularity(after script: String) throws -> String? {
    let host = try RunnerHost()
    defer { host.end() }
    let root = host.directory + "/root"
    let run = ProgramCall(["sh", "-ec", "mkdir -p $0/etc $0/store/deep; cd $0; touch store/file; " + script, root])
    try #require(run.isSuccess, "\(run.errors)")
    return ContainerRoot.irregularity(at: root)
  }

  @Test(arguments: ["rm -r etc store", "rm -r $0"])
  func `an image that the agent cannot see does not pass`(script: String) throws {
    #expect(try irregularity(after: script)?.contains("sees no files") == true)
  }

  @Test(arguments: [
    "rmdir etc", "mkdir dev proc sys; touch etc/passwd etc/group", "ln -s /store/file etc/passwd",
    "ln -s ../../../store/./file etc/group", "rmdir etc; ln -s store etc",
    "ln -s /store/deep etc/deep; ln -s deep/../file etc/passwd",
  ])
  func `the usual layouts of images are accepted`(script: String) throws {
    #expect(try irregularity(after: script) == nil)
  }

  @Test(arguments: [
    ("touch sys", "/sys"), ("mkdir etc/group", "/etc/group"), ("ln -s /store etc/passwd", "/etc/passwd"),
    ("ln -s passwd etc/passwd", "/etc/passwd"), ("ln -s /bin/sh etc/passwd", "/etc/passwd"),
    ("rmdir etc; touch etc", "/etc/passwd"),
    ("touch etc/other; ln -s /store/deep etc/deep; ln -s deep/../other etc/group", "/etc/group"),
  ])
  func `a system path of an unusual type is named`(script: String, path: String) throws {
    #expect(try irregularity(after: script)?.hasPrefix("an image whose \(path) is not") == true)
  }
}
