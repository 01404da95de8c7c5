import API
import Base
import Client
import HTTP
import Logging
import RPC
import Server

/// A subscriber to this agent's log.
struct LogFollower {
  enum Target: Hashable {
    case http(HTTPRequestID)
    case server(MonitorID)
    case client(StreamHandle)
  }

  let target: Target
  /// Who reads over HTTP. Others are counted where their streaming RPC arrives.
  let host: IPAddress?
  let form: APIMonitor
  var formatter: LogFormatter
  /// Next keepalive.
  var dueAt: Instant
  /// Dropped lines, reported with the next delivery.
  var lost = 0
}

extension AgentMachine {
  static let monitorPeriod = Interval.seconds(1)
  /// Maximum lines per subscriber per turn; the rest are dropped so that `trace` cannot overload a busy agent.
  static let followedLinesPerTurn = 256

  mutating func follow(_ target: LogFollower.Target, _ form: APIMonitor, from host: IPAddress? = nil) {
    var follower = LogFollower(
      target: target, host: host, form: form, formatter: LogFormatter(form.isJSON ? .json : .text),
      dueAt: now.instant)
    _ = give(&follower, APIMachine.heartbeat(for: form))
    follower.dueAt = now.instant + Self.monitorPeriod
    followers.append(follower)
    updateLogLevel()
  }

  mutating func follow(_ target: LogFollower.Target, level: LogLevel, json: Bool, plain: Bool) {
    follow(target, APIMonitor(level: level, isJSON: json, isPlain: plain))
  }

  mutating func unfollow(_ target: LogFollower.Target) {
    followers.removeAll { $0.target == target }
    if case .http(let id) = target { http.endStreaming(id, at: now.instant, effects: &effects) }
    updateLogLevel()
  }

  /// What the shell prints from now on.
  public mutating func setLogLevel(_ level: LogLevel) {
    settings.logLevel = level
    updateLogLevel()
  }

  /// Machines log at the most verbose level requested; the printer applies its own filter.
  mutating func updateLogLevel() {
    effects.log.minimum = followers.reduce(settings.logLevel) { min($0, $1.form.level) }
  }

  /// Sends this turn's lines to subscribers, and keepalives to idle ones. True if there is anything to send.
  public mutating func feedFollowers(at now: Moment) -> Bool {
    self.now = now
    guard let due = followersDue, due <= now.instant || !effects.log.lines.isEmpty else { return false }
    let lines = effects.log.lines
    let wall = now.wall
    let now = now.instant
    var hasFed = false
    var all = followers
    // Hundreds of followers have a few forms among them.
    var frames: [APIMonitor: (bytes: [UInt8], count: Int)] = [:]
    for position in all.indices {
      let form = all[position].form
      if frames[form] == nil {
        let wanted = lines.filter { $0.level >= form.level }.prefix(Self.followedLinesPerTurn)
        var text: [UInt8] = []
        for line in wanted { all[position].formatter.append(line, at: wall, to: &text) }
        frames[form] = (APIMachine.frame(of: text, for: form), wanted.count)
      }
      if let (frame, count) = frames[form], count > 0 {
        if give(&all[position], frame) {
          all[position].lost = 0
        } else {
          all[position].lost += count
        }
      } else if all[position].dueAt <= now {
        _ = give(&all[position], APIMachine.heartbeat(for: all[position].form))
      } else {
        continue
      }
      all[position].dueAt = now + Self.monitorPeriod
      hasFed = true
    }
    followers = all
    return hasFed
  }

  public var hasFollowers: Bool { !followers.isEmpty || !httpAnswers.isEmpty }

  /// Connections that streams have written to since the last call, or whose backlog may have shrunk: `noteBacklog` for
  /// each of them. Idle streams cost nothing.
  public mutating func takeFedConnections() -> [ConnectionID] {
    defer { fedConnections = [] }
    return fedConnections.union(backlogs.keys).sorted()
  }

  /// Records the connection's unsent bytes. A slow reader loses log lines; file transfers pause until `handleDrained`.
  public mutating func noteBacklog(of id: ConnectionID, _ bytes: Int) {
    guard bytes != backlogs[id] ?? 0 else { return }
    backlogs[id] = bytes > 0 ? bytes : nil
    if bytes > Self.maximumMonitorBacklog { pauseFiles(of: id, true) }
  }

  /// The network has sent all that it held for the connection.
  public mutating func handleDrained(_ id: ConnectionID, at now: Moment) {
    self.now = now
    backlogs[id] = nil
    pauseFiles(of: id, false)
  }

  private mutating func give(_ follower: inout LogFollower, _ payload: [UInt8]) -> Bool {
    switch follower.target {
    case .http(let id):
      guard backlogs[id.connection] ?? 0 < Self.maximumMonitorBacklog else { return false }
      fedConnections.insert(id.connection)
      http.stream(id, payload, at: now.instant, effects: &effects)
      return true
    case .server(let id):
      return server?.monitored(id, payload, at: now, effects: &effects) ?? true
    case .client(let handle):
      return client?.monitored(handle, payload, at: now.instant, effects: &effects) ?? true
    }
  }
}
