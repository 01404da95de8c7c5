import ACL
import Base
import State
import Wire
import Workload

/// Queries about evaluations.
enum EvaluationReads {
  /// `Eval.List`.
  static func list(_ request: EvaluationListRequest, _ query: StateQuery) -> Reading {
    select(request, query) {
      try Listing.evaluations.reply("Evaluations", pageOf: $0, query.options) { $0 }
    }
  }

  /// `Eval.Count`.
  static func count(_ query: StateQuery) -> Reading {
    select(EvaluationListRequest(), query) { all in
      EncodedFields("Count", try Listing.evaluations.filter(all, query.options).count)
    }
  }

  private static func select(
    _ request: EvaluationListRequest, _ query: StateQuery,
    _ reply: @escaping @Sendable ([Evaluation]) throws -> EncodedFields
  ) -> Reading {
    let state = query.state
    let isLong = state.workCounts.evaluations > LongList.length
    return Reading(.evaluations, index: max(1, state.evaluationsIndex), isLong: isLong) {
      var all: [Evaluation] = []
      state.forEachEvaluation {
        guard request.jobID.isEmpty || $0.jobKey.id == request.jobID,
          request.status.isEmpty || $0.status.rawValue == request.status
        else { return }
        if query.shows($0.jobKey.namespace), "\($0.id)".hasPrefix(query.options.prefix) { all.append($0) }
      }
      return try reply(all)
    }
  }

  /// `Eval.GetEval`.
  static func evaluation(_ request: EvaluationQuery, _ query: StateQuery) -> Reading {
    let (state, id) = (query.state, EvaluationID(request.id))
    let found = id.flatMap(state.evaluation)
    let topic = id.map(WatchTopic.evaluation) ?? .evaluations
    return Reading(topic, index: max(1, found?.modifyIndex ?? state.evaluationsIndex)) {
      EncodedFields("Eval", request.withRelated ? found.map(state.addingRelated) : found)
    }
  }

  /// `Job.Evaluations`.
  static func ofJob(_ request: JobQuery, _ query: StateQuery) -> Reading {
    let key = request.key(query)
    let all = query.state.evaluations(of: key)
    return Reading(.job(key), index: max(1, all.map(\.modifyIndex).max() ?? query.state.evaluationsIndex)) {
      EncodedFields("Evaluations", try Listing.evaluations.filter(all, query.options), .neverNil)
    }
  }
}
