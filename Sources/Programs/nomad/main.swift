import Glibc

let words = Array(CommandLine.arguments.dropFirst())
// Commands without an implementation here, such as `agent`, are handed to the `nomadd` binary.
for command in Dispatcher.allCommands where command.run == nil && words.starts(with: command.words) {
  replaceProcess(withSibling: "nomadd", arguments: words)
}
let console = Console(isLive: true, isTerminal: isTerminal(1) && isTerminal(2), input: { readLine() })
console.isInputTerminal = isTerminal(0)
console.hasNoWaiting = { isNoWaiting(on: 0) }
private let start = ContinuousClock.now
private let connection = KeptConnection { [start] in ContinuousClock.now - start }
let dispatcher = Dispatcher(
  commands: Dispatcher.allCommands, console: console, environment: environment, transport: connection.send)
exit(dispatcher.runInChosenCluster(words))
