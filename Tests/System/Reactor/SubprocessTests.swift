import Base
import Glibc
import Reactor
import Testing

@Suite struct SubprocessTests {
  @Test func `a program inherits only its standard streams`() {
    let inheritable = dup(STDERR_FILENO)
    defer { close(inheritable) }
    #expect(ProgramCall(["sh", "-c", "ls /proc/$$/fd; true"]).output == Array("0\n1\n2\n".utf8))
  }

  @Test func `a program gets its input and environment, and its two outputs are kept apart`() {
    let call = ProgramCall(["sh", "-c", "cat; echo $WORD >&2"], input: Array("in".utf8), environment: ["WORD=hello"])
    #expect(call.isSuccess && call.output == Array("in".utf8) && call.errors == "hello\n")
  }

  @Test(arguments: [
    (["no-such-program"], "cannot start no-such-program"), (["sleep", "60"], "has not ended"), (["yes"], "too much"),
  ])
  func `a program that is missing, slow or noisy fails with the reason`(command: [String], reason: String) {
    let call = ProgramCall(command, within: .seconds(1))
    #expect(!call.isSuccess && call.errors.contains(reason))
  }

  @Test func `the last words of a noisy tool are kept`() throws {
    let call = try ProgramCall(tool: ["sh", "-c", "yes | head -c 3000000; echo last >&2; sleep 0.2; exit 3"]) {}
    #expect(call.exitCode == 3 && call.errors.hasSuffix("y\nlast\n") && call.errors.utf8.count == 64 << 10)
  }

  @Test func `a long run ends when its caller gives up`() {
    #expect(throws: ResolveError.local) { try ProgramCall(tool: ["sleep", "600"]) { throw ResolveError.local } }
    #expect(ProgramCall(unattended: ["sleep", "600"], within: .hours(1)) { true }.errors == "it was cancelled")
    #expect(ProgramCall(unattended: ["sleep", "600"], within: .zero) { false }.errors.contains("has not ended"))
  }

  @Test func `a NUL byte in an argument or a variable is refused`() {
    for call in [ProgramCall(["true", "a\0b"]), ProgramCall(["true"], environment: ["WORD=a\0b"])] {
      #expect(!call.isSuccess && call.errors.contains("NUL byte"))
    }
  }

  @Test(arguments: [("exit 3", 3), ("kill -TERM $$", 143)])
  func `the exit code is a shell's`(script: String, code: Int32) throws {
    #expect(try Subprocess(["sh", "-c", script]).wait(within: .seconds(30)) == code)
  }
}
