/// Recognises databases, caches and brokers, and the consoles and debuggers that lead to them. Files for development
/// publish their ports, often without a password.
enum StoreNames {
  /// The ports that such programs have by convention, and that little else uses.
  static let ports: Set<Int> = [
    1433, 1521, 1883, 2181, 2379, 2380, 3306, 3307, 4222, 5432, 5433, 5671, 5672, 5984, 6333, 6379, 6380, 6432, 6650,
    7474, 7687, 7700, 8529, 8983, 9042, 9092, 9200, 9300, 11211, 11300, 15672, 19530, 26257, 26379, 27017, 27018,
    28015, 29092, 33060, 61616,
    // Temporal, and the debugger of Node.js. Those of other languages share their numbers with applications.
    7233, 9229,
  ]

  private static let programs = words(
    """
    activemq aerospike arangodb artemis beanstalkd cassandra chroma citus clickhouse cnpg cockroach couchbase couchdb
    crate dgraph dragonfly dragonflydb dynamodb edgedb elasticmq elasticsearch emqx etcd eventstore falkordb ferretdb
    firebird garnet hazelcast hivemq influxdb kafka keydb kvrocks mariadb meilisearch memcached memgraph milvus minio
    mongo mongodb mosquitto mssql mysql nats neo4j nsq opensearch oracle paradedb percona pgautoupgrade pgbouncer
    pgpool pgvecto pgvector postgis postgres postgresql proxysql pulsar qdrant questdb rabbitmq redict redis redpanda
    rethinkdb scylla solr spilo sql surrealdb tarantool tidb timescaledb typesense valkey vernemq weaviate yugabyte
    zookeeper
    """)
  /// Consoles of stores, and catchers of mail, which show the links that reset passwords.
  private static let consoles = words(
    """
    adminer akhq cerebro cloudbeaver dbgate dejavu flower greenmail inbucket kafdrop kibana logstash mailcatcher
    mailcrab maildev mailhog mailpit pgadmin pghero pgweb phpmyadmin phppgadmin phpredisadmin redisinsight smtp4dev
    """)
  /// After the name of a store, each of these makes its console, as in `mongo-express`.
  private static let consoleWords = words("admin commander console dashboards express insight manager studio ui")
  /// What the names of their images have besides. Any other word makes another program, as in `redis-demo`.
  private static let qualifiers = words(
    """
    alpine apache atlas azure bin ce classic cluster community cp database db eclipse edge ee enterprise
    free galera ha local native node oss repmgr rs sentinel server ssl stack standalone streaming xe xtradb
    """)

  static func isStore(image: String) -> Bool { isStore(words(ofImage: image)) }

  static func isConsole(image: String) -> Bool {
    let all: [String] = words(ofImage: image)
    return all.contains(where: consoles.contains)
      || (all.contains(where: consoleWords.contains) && isStore(all.filter { !consoleWords.contains($0) }))
  }

  private static func isStore(_ words: [String]) -> Bool {
    words.contains(where: programs.contains) && words.allSatisfy { programs.contains($0) || qualifiers.contains($0) }
  }

  private static func words(ofImage image: String) -> [String] {
    var path = image.cut(at: "@").head.fields("/")
    let name = (path.popLast() ?? "").cut(at: ":").head
    // As in `mcr.microsoft.com/mssql/server`.
    let parts = name == "server" ? (path.last ?? "").nameParts : name.nameParts
    return parts.map { programs.contains($0) || consoles.contains($0) ? $0 : String($0.prefix(while: \.isLetter)) }
      .filter { !$0.isEmpty }
  }

  private static func words(_ list: String) -> Set<String> { Set(list.nameParts) }
}
