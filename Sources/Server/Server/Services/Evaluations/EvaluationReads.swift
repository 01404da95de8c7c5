import ACL
import Base
import State
import Wire
import Workload

/// Queries about evaluations.
enum EvaluationReads {
  /// `Eval.List`.
  static func list(_ request: EvaluationListRequest, _ query: StateQuery) -> Reading {
    let state = query.state
    return .list(.evaluations, index: state.evaluationsIndex, isLong: state.workCounts.evaluations > LongList.length) {
      let (page, next) = try Listing.evaluations.page(
        of: select(request, query), { query.state.evaluation(at: $0) }, query.options)
      return Rows(name: "Evaluations", count: page.count, next: next) {
        query.state.evaluation(at: page[$0]).pack(into: &$1)
      }
    }
  }

  /// `Eval.Count`.
  static func count(_ query: StateQuery) -> Reading {
    let state = query.state
    return Reading(.evaluations, index: state.evaluationsIndex, isLong: state.workCounts.evaluations > LongList.length)
    {
      let all = select(EvaluationListRequest(), query).map { state.evaluation(at: $0) }
      return EncodedFields("Count", try Listing.evaluations.filter(all, query.options).count)
    }
  }

  /// Positions in the table, the oldest first.
  private static func select(_ request: EvaluationListRequest, _ query: StateQuery) -> [Int] {
    var (shown, shows) = (OrderByAge(), NamespaceCheck(query))
    query.state.forEachEvaluation(withPrefix: query.options.prefix) { position, evaluation in
      if request.jobID.isEmpty || evaluation.jobKey.id == request.jobID,
        request.status.isEmpty || evaluation.status.rawValue == request.status, shows(evaluation.jobKey.namespace)
      {
        shown.add(position, createdAt: evaluation.createIndex)
      }
      return true
    }
    return shown.positions()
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
    let index = max(1, all.map(\.modifyIndex).max() ?? query.state.evaluationsIndex)
    return .list(.job(key), index: index, isLong: all.count > LongList.length) {
      Rows("Evaluations", each: try Listing.evaluations.filter(all, query.options)) { $0 }
    }
  }
}
