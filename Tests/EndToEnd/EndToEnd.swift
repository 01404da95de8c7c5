import Testing

/// Real processes on real loopback ports: what an operator sees, from the first start to all kinds of failures.
///
/// The tests run one at a time, because each of them runs up to six agents and measures times. Deadlines are generous:
/// the benchmark checks how fast a cluster forms, and the times measured here are only printed.
@Suite(.serialized, .timeLimit(.minutes(15))) struct EndToEnd {}
