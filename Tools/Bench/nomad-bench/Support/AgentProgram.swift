import Flags
import Glibc

/// Returns the program given with `-agent`, or the nomadd next to this program.
func agentProgram(_ flags: Flags) throws -> String {
  if flags.isGiven("agent") { return flags.string("agent") }
  guard let path = neighbouringAgent() else {
    throw FlagError.misuse("there is no nomadd next to this program; set the agent with -agent")
  }
  return path
}

/// The path of the nomadd in this program's directory, if there is one.
func neighbouringAgent() -> String? {
  var bytes = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
  guard unsafe readlink("/proc/self/exe", &bytes, Int(PATH_MAX)) > 0 else { return nil }
  let directory = bytes.prefix(upTo: bytes.lastIndex(of: CChar(UInt8(ascii: "/"))) ?? 0)
  let path = String(decoding: directory.map(UInt8.init(bitPattern:)), as: UTF8.self) + "/nomadd"
  return unsafe access(path, X_OK) == 0 ? path : nil
}
