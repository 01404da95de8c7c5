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

  /// Answers a request of the HTTP API with this agent's own log.
  mutating func monitor(_ form: APIMonitor, _ id: HTTPRequestID, _ context: APIContext) {
    let ofAddress = followers.count { $0.host == context.host }
    if let refusal = settings.streams.refusal(open: followers.count, ofAddress: ofAddress) {
      return respond(id, context, .failure(APIFailure(refusal, status: 429)))
    }
    beginStreaming(id, form.headers)
    follow(.http(id), form, from: context.host)
  }

  mutating func follow(_ target: LogFollower.Target, _ form: APIMonitor, from host: IPAddress? = nil) {
    var follower = LogFollower(
      target: target, host: host, form: form, formatter: LogFormatter(form.isJSON ? .json : .text),
      dueAt: now.instant)
    _ = give(&follower, form.heartbeat)
    follower.dueAt = now.instant + Self.monitorPeriod
    followers.append(follower)
    updateLogLevel()
  }

  mutating func follow(_ target: LogFollower.Target, level: LogLevel, json: Bool, plain: Bool) {
    follow(target, APIMonitor(level: level, isJSON: json, isPlain: plain))
  }

  mutating func unfollow(_ target: LogFollower.Target) {
    followers.removeAll { $0.target == target }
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
        frames[form] = (form.frame(of: text), wanted.count)
      }
      if let (frame, count) = frames[form], count > 0 {
        if give(&all[position], frame) {
          all[position].lost = 0
        } else {
          all[position].lost += count
        }
      } else if all[position].dueAt <= now {
        _ = give(&all[position], all[position].form.heartbeat)
      } else {
        continue
      }
      all[position].dueAt = now + Self.monitorPeriod
      hasFed = true
    }
    followers = all
    return hasFed
  }

  private mutating func give(_ follower: inout LogFollower, _ payload: [UInt8]) -> Bool {
    switch follower.target {
    case .http(let id):
      guard !isCongested(id.connection) else { return false }
      deliver(payload, to: id)
      return true
    case .server(let id):
      return server?.monitored(id, payload, at: now, effects: &effects) ?? true
    case .client(let handle):
      return client?.monitored(handle, payload, at: now.instant, effects: &effects) ?? true
    }
  }
}
