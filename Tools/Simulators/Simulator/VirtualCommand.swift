import Base
import Joining

/// What a stream tells its owner.
enum StreamInput {
  case connected
  case secured(TLSPeer)
  case received([UInt8])
  case disconnected(StreamEnd)
}

/// One exchange of `nomadd join` or `nomadd rotate-ca` with the servers: a process of its own beside the agent.
final class VirtualCommand {
  enum Exchange {
    case joining(JoinDialer)
    case ordering(OrderRound)
  }

  var exchange: Exchange
  var effects: Effects

  init(_ start: (inout Effects) -> Exchange) {
    var effects = Effects(seed: 0)
    exchange = start(&effects)
    self.effects = effects
  }

  /// Nil when the exchange is over.
  var deadline: Instant? {
    switch exchange {
    case .joining(let dialer): dialer.deadline
    case .ordering(let round): round.answers == nil ? round.deadline : nil
    }
  }

  func handleTimeout(at now: Instant) {
    switch exchange {
    case .joining(var dialer):
      dialer.handleTimeout(at: now, effects: &effects)
      exchange = .joining(dialer)
    case .ordering(var round):
      round.handleTimeout(at: now, effects: &effects)
      exchange = .ordering(round)
    }
  }

  func handle(_ input: StreamInput, on id: ConnectionID, at now: Instant) {
    switch exchange {
    case .joining(var dialer):
      switch input {
      case .connected: break
      case .secured(let peer): dialer.handleSecured(id, peer, at: now, effects: &effects)
      case .received(let bytes): dialer.handleReceived(id, bytes.bytes, at: now, effects: &effects)
      case .disconnected(let end): dialer.handleDisconnected(id, end, at: now, effects: &effects)
      }
      exchange = .joining(dialer)
    case .ordering(var round):
      switch input {
      case .connected: break
      case .secured(let peer): round.handleSecured(id, peer, effects: &effects)
      case .received(let bytes): round.handleReceived(id, bytes.bytes, effects: &effects)
      case .disconnected(let end): round.handleDisconnected(id, end)
      }
      exchange = .ordering(round)
    }
  }
}

extension Simulation {
  /// Passes what has happened on a stream to the agent or command that owns it.
  func tell(_ agent: VirtualAgent, _ input: StreamInput, on id: ConnectionID) {
    if let command = agent.command {
      command.handle(input, on: id, at: now)
      return endTurn(of: command, in: agent)
    }
    turn(agent) { machine, now in
      switch input {
      case .connected: machine.handleConnected(id, at: now)
      case .secured(let peer): machine.handleSecured(id, peer, at: now)
      case .received(let bytes): machine.handleReceived(id, bytes.bytes, at: now)
      case .disconnected(let end): machine.handleDisconnected(id, end, at: now)
      }
    }
  }

  /// Starts a command on the machine of `agent`, with its address and its clock, and returns the command's terminal.
  /// The terminal stops running when the exchange is over, or when it is killed with `crash`.
  func launch(_ command: VirtualCommand, on agent: VirtualAgent) -> VirtualAgent {
    let terminal = agent.terminal ?? addTerminal(to: agent)
    precondition(!terminal.isRunning, "a machine runs one command at a time")
    terminal.plan.host = agent.plan.host
    terminal.clockSkew = agent.clockSkew
    terminal.life += 1
    terminal.command = command
    endTurn(of: command, in: terminal)
    return terminal
  }

  private func endTurn(of command: VirtualCommand, in terminal: VirtualAgent) {
    perform(&command.effects.outbox, of: terminal)
    guard let deadline = command.deadline else { return stop(terminal) }
    at(deadline) { [self] in
      guard terminal.command === command, command.deadline == deadline else { return }
      command.handleTimeout(at: now)
      endTurn(of: command, in: terminal)
    }
  }
}
