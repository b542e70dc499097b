import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.LocalDateTime;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.legacy.table.connector.source.SourceFunctionProvider;
import org.apache.flink.streaming.api.functions.sink.legacy.RichSinkFunction;
import org.apache.flink.streaming.api.functions.source.legacy.RichParallelSourceFunction;
import org.apache.flink.table.api.TableDescriptor;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.sink.DynamicTableSink;
import org.apache.flink.table.connector.sink.legacy.SinkFunctionProvider;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.connector.source.ScanTableSource;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.factories.DynamicTableSinkFactory;
import org.apache.flink.table.factories.DynamicTableSourceFactory;
import org.apache.flink.table.runtime.typeutils.RowDataSerializer;
import org.apache.flink.table.types.logical.RowType;
import org.apache.flink.types.RowKind;

/**
 * Flink SQL over rows in memory. Arguments: the directory of TABLE.tsv, and the parallelism. Each line of input is a statement;
 * its answer is a line "nanoseconds cpu-nanoseconds rows". The time runs from the first row read to the end of the last sink.
 * With another connector's source it runs from the opening of the first sink. A property flink.NAME sets an option.
 */
public class FlinkPeer implements DynamicTableSourceFactory, DynamicTableSinkFactory {
  static final Map<String, List<RowData>> tables = new HashMap<>();
  static final AtomicLong began = new AtomicLong(), rows = new AtomicLong(), hashes = new AtomicLong();
  static volatile long ended, cpuBegan, cpuEnded;
  static Path directory;

  public static void main(String[] args) throws Exception {
    directory = Path.of(args[0]);
    Configuration settings = Configuration.fromMap(Map.of(
        "parallelism.default", args[1],
        "pipeline.object-reuse", "true",
        "state.backend.type", "hashmap",
        "taskmanager.memory.managed.size", "1g",
        "table.exec.mini-batch.enabled", "true",
        "table.exec.mini-batch.allow-latency", "2s",
        "table.exec.mini-batch.size", "50000",
        "table.optimizer.distinct-agg.split.enabled", "true"));
    for (String address : List.of("rest.address", "rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host", "taskmanager.host")) {
      settings.setString(address, "127.0.0.1");
    }
    for (String name : System.getProperties().stringPropertyNames()) {
      if (name.startsWith("flink.")) {
        settings.setString(name.substring("flink.".length()), System.getProperty(name));
      }
    }
    TableEnvironment flink = TableEnvironment.create(settings);
    BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
    try {
      for (String sql; (sql = in.readLine()) != null; ) {
        began.set(0);
        rows.set(0);
        if (sql.startsWith("create")) {
          flink.executeSql(sql);
        } else {
          flink.sqlQuery(sql).executeInsert(TableDescriptor.forConnector("memory").build()).await();
        }
        System.out.println((ended - began.get()) + " " + (cpuEnded - cpuBegan) + " " + rows.get());
      }
    } catch (Throwable fault) {
      for (Throwable cause = fault; cause != null; cause = cause.getCause()) {
        System.err.println(cause);
      }
      System.exit(1);
    }
    System.exit(0);
  }

  static long cpu() {
    return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
  }

  /** Reads a table into Flink's own binary rows. */
  static List<RowData> load(String name, RowType type) {
    List<RowData> loaded = new ArrayList<>();
    RowDataSerializer serializer = new RowDataSerializer(type);
    try (BufferedReader file = Files.newBufferedReader(directory.resolve(name + ".tsv"))) {
      for (String line; (line = file.readLine()) != null; ) {
        String[] fields = line.split("\t", -1);
        GenericRowData row = new GenericRowData(fields.length);
        for (int i = 0; i < fields.length; i++) {
          row.setField(i, switch (type.getTypeAt(i).getTypeRoot()) {
            case BIGINT -> Long.valueOf(fields[i]);
            case VARCHAR -> StringData.fromString(fields[i]);
            default -> TimestampData.fromLocalDateTime(LocalDateTime.parse(fields[i].replace(' ', 'T')));
          });
        }
        loaded.add(serializer.toBinaryRow(row).copy());
      }
    } catch (java.io.IOException fault) {
      throw new java.io.UncheckedIOException(fault);
    }
    System.gc(); // the rows move to the old generation now and not during a run
    return loaded;
  }

  public String factoryIdentifier() { return "memory"; }
  public Set<ConfigOption<?>> requiredOptions() { return Set.of(); }
  public Set<ConfigOption<?>> optionalOptions() { return Set.of(); }

  public DynamicTableSource createDynamicTableSource(Context context) {
    String table = context.getObjectIdentifier().getObjectName();
    tables.computeIfAbsent(table, name -> load(name, (RowType) context.getPhysicalRowDataType().getLogicalType()));
    return new Source(table);
  }

  public DynamicTableSink createDynamicTableSink(Context context) {
    return new Sink(new RowDataSerializer((RowType) context.getPhysicalRowDataType().getLogicalType()));
  }

  static class Source extends RichParallelSourceFunction<RowData> implements ScanTableSource {
    final String table;

    Source(String table) { this.table = table; }
    public ChangelogMode getChangelogMode() { return ChangelogMode.insertOnly(); }
    public ScanRuntimeProvider getScanRuntimeProvider(ScanContext context) { return SourceFunctionProvider.of(this, false); }
    public DynamicTableSource copy() { return this; }
    public String asSummaryString() { return table; }
    public void cancel() {}

    public void run(SourceContext<RowData> out) {
      if (began.compareAndSet(0, System.nanoTime())) {
        cpuBegan = cpu();
      }
      List<RowData> all = tables.get(table);
      var task = getRuntimeContext().getTaskInfo();
      for (int i = task.getIndexOfThisSubtask(); i < all.size(); i += task.getNumberOfParallelSubtasks()) {
        out.collect(all.get(i));
      }
    }
  }

  /** Encodes and hashes each change, as the other side's sink does, and counts the rows that remain. */
  static class Sink extends RichSinkFunction<RowData> implements DynamicTableSink {
    final RowDataSerializer serializer;
    long count, hash;

    Sink(RowDataSerializer serializer) { this.serializer = serializer; }
    public ChangelogMode getChangelogMode(ChangelogMode requested) { return ChangelogMode.all(); }
    public SinkRuntimeProvider getSinkRuntimeProvider(DynamicTableSink.Context context) { return SinkFunctionProvider.of(this); }
    public DynamicTableSink copy() { return this; }
    public String asSummaryString() { return "sink"; }

    public void open(OpenContext context) {
      if (tables.isEmpty() && began.compareAndSet(0, System.nanoTime())) {
        cpuBegan = cpu();
      }
    }

    public void invoke(RowData row) {
      count += row.getRowKind() == RowKind.INSERT || row.getRowKind() == RowKind.UPDATE_AFTER ? 1 : -1;
      hash += serializer.toBinaryRow(row).hashCode();
    }

    public void finish() {
      rows.addAndGet(count);
      hashes.addAndGet(hash);
      ended = System.nanoTime();
      cpuEnded = cpu();
    }
  }
}
