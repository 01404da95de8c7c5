import ACL
import Base
import RPC
import Region
import State
import Wire
import Workload

/// Following an agent's log: this server's, another server's, or a client's.
extension StreamService {
  /// `Agent.Monitor`.
  mutating func monitor(_ stream: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    let (id, request): (StreamTaskID, MonitorRequest)
    do throws(WireError) {
      var reader = MessagePackReader(stream.body.bytes)
      id = stream.id
      request = try MonitorRequest(&reader)
    } catch {
      return failStream(stream.id, 500, "msgpack decode error: \(error)", &core, &effects)
    }
    if !request.nodeID.isEmpty { return monitorNode(stream, request.nodeID, &core, &effects) }
    if request.serverID == "leader" {
      if core.region.raft.role == .leader || isLeaderElseForward(stream, &core, &effects) {
        monitorHere(id, request, &core, &effects)
      }
      return
    }
    guard !request.serverID.isEmpty else { return monitorHere(id, request, &core, &effects) }
    let name = request.serverID
    guard let entry = core.server(named: name) else {
      return failStream(id, 400, "unknown Nomad server \(name)", &core, &effects)
    }
    if entry.gossipName == core.configuration.region.gossipName { return monitorHere(id, request, &core, &effects) }
    relayMonitor(id, to: entry.address, &core, &effects)
  }

  /// The next hop is the target, so clear `ServerID` to spare it the lookup.
  private mutating func relayMonitor(
    _ id: StreamTaskID, to address: SocketAddress, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let request = tasks[id]?.request else { return }
    var patch = MessagePackPatch()
    patch.set("ServerID") { $0.pack("") }
    var patched: [UInt8] = []
    do throws(WireError) { try patch.apply(to: request.bytes, into: &patched) } catch {
      return failStream(id, 500, "msgpack decode error: \(error)", &core, &effects)
    }
    tasks[id]?.request = patched
    relay(id, to: address, &core, &effects)
  }

  private mutating func monitorHere(
    _ id: StreamTaskID, _ request: MonitorRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let level = request.level else { return failStream(id, 400, "Unknown log level", &core, &effects) }
    let monitor = MonitorID(number: makeNumber())
    monitors[monitor] = id
    tasks[id]?.stage = .monitoring
    core.events.append(.monitorStarted(monitor, level: level, json: request.isJSON, plain: request.isPlain))
  }

  /// Sends complete, formatted log lines to a monitor; empty is a keepalive. Returns false if they were dropped because
  /// the reader is slow.
  mutating func monitored(
    _ monitor: MonitorID, _ payload: [UInt8], _ core: inout ServerCore, _ effects: inout Effects
  ) -> Bool {
    guard let id = monitors[monitor], let task = tasks[id] else { return true }
    guard task.toCaller.count < StreamPipe.backlogMax else { return false }
    var piece: [UInt8] = []
    StreamChunk(payload: payload).pack(into: &piece)
    tasks[id]?.toCaller.append(piece)
    pump(id, &core, &effects)
    return true
  }

  // MARK: Clients

  private mutating func monitorNode(
    _ request: StreamRequest, _ nodeID: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let node: NodeID
    do throws(NodeIDError) { node = try NodeID(nodeID) } catch {
      return failStream(
        request.id, 500, RPCErrorText.coded(500, "node lookup failed: index error: UUID must be 36 characters"), &core,
        &effects
      )
    }
    relay(request, toClient: node, &core, &effects)
  }

  /// File and log streams of an allocation, served by the client that runs it.
  mutating func relayToAllocation(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    do throws(RequestError) {
      let node = try core.replica.state.node(ofAllocation: request.body.bytes.text(at: .allocationID))
      relay(request, toClient: node, &core, &effects)
    } catch {
      failStream(request.id, 404, error.text, &core, &effects)
    }
  }

  /// `Allocations.Exec`. A `raw_exec` task has no isolation, so it also needs `alloc-node-exec`.
  mutating func execute(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    let name = request.body.bytes.text(at: "Task")
    if let allocation = AllocationID(request.body.bytes.text(at: .allocationID)).flatMap(core.replica.state.allocation),
      allocation.group?.tasks.contains(where: { $0.name == name && $0.driver == "raw_exec" }) ?? true,
      !request.from.rights.allows(.allocNodeExec, in: allocation.jobKey.namespace)
    {
      let denial = request.from.denial(lacking: .namespace([.allocNodeExec], of: .allocation))
      return failStream(request.id, 403, denial.text, &core, &effects)
    }
    relayToAllocation(request, &core, &effects)
  }

  /// Relays over the client's connection, which may be to another server.
  private mutating func relay(
    _ request: StreamRequest, toClient node: NodeID, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let id = request.id
    guard let method = tasks[id]?.method else { return }
    if let session = core.connection(of: node)?.id {
      do {
        let delegated = try core.delegate(method, request.body.bytes, of: request.from, to: node, over: session)
        tasks[id]?.request = delegated.body
        tasks[id]?.delegation = delegated.token
        let keyName = core.replica.state.keyName(ofNode: node)
        tasks[id]?.nodeConnection = NodeConnection(node: node, session: session, keyName: keyName)
      } catch {
        return failStream(id, RequestError(error), &core, &effects)
      }
      return relay(
        id,
        core.rpc.openStream(named: method.name, overSession: session, at: core.now.instant, effects: &effects), &core,
        &effects)
    }
    guard core.replica.state.node(node) != nil else {
      return failStream(id, 404, RPCErrorText.coded(404, "Unknown node \"\(node)\""), &core, &effects)
    }
    tasks[id]?.stage = .locatingClient
    // Even a forwarded request needs the lookup, because another region forwards to any of our servers.
    let hasStartedLookup = core.connectionLookup(node, for: .any, &effects) { server, connection, effects in
      server.streams.clientLookupFinished(id, at: connection?.server, &server.core, &effects)
    }
    if !hasStartedLookup { clientLookupFinished(id, at: nil, &core, &effects) }
  }

  /// The other servers have reported which of them the client is connected to.
  mutating func clientLookupFinished(
    _ id: StreamTaskID, at server: SocketAddress?, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard tasks[id]?.stage == .locatingClient else { return }
    if let server {
      relay(id, to: server, &core, &effects)
    } else {
      failStream(id, 404, RPCErrorText.coded(404, "No path to node"), &core, &effects)
    }
  }
}

extension StateStore {
  /// The node that runs an allocation.
  func node(ofAllocation text: String) throws(RequestError) -> NodeID {
    guard let node = AllocationID(text).flatMap(allocation)?.nodeID else {
      throw .coded(404, "Unknown allocation \"\(text)\"")
    }
    return NodeID(node)
  }
}
