import io.debezium.transforms.ExtractNewRecordState;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.functions.util.ListCollector;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.formats.common.TimestampFormat;
import org.apache.flink.formats.json.debezium.DebeziumJsonDeserializationSchema;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.data.RowData;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.sink.SinkRecord;

/** Reads lines of a key, a tab and a value as Kafka Connect or Flink does, and prints the rows. */
public class Consumers {
    public static void main(String[] args) throws Exception {
        for (String line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            String[] record = line.split("\t");
            byte[] key = record[0].getBytes(StandardCharsets.UTF_8), value = record[1].getBytes(StandardCharsets.UTF_8);
            if (args[0].equals("connect")) {
                connect(key, value);
            } else {
                flink(value);
            }
        }
    }

    static void connect(byte[] key, byte[] value) {
        var converter = new JsonConverter();
        converter.configure(Map.of(), false);
        var k = converter.toConnectData("out", key);
        var v = converter.toConnectData("out", value);
        var unwrap = new ExtractNewRecordState<SinkRecord>();
        unwrap.configure(Map.of());
        SinkRecord out = unwrap.apply(new SinkRecord("out", 0, k.schema(), k.value(), v.schema(), v.value(), 0));
        Struct row = (Struct) out.value();
        System.out.println(out.key() + " " + row.get("price") + " " + row.get("at") + " " + HexFormat.of().formatHex(row.getBytes("raw")));
    }

    static void flink(byte[] value) throws Exception {
        var type = DataTypes.ROW(DataTypes.FIELD("price", DataTypes.DECIMAL(6, 2)), DataTypes.FIELD("at", DataTypes.TIMESTAMP_LTZ(6)), DataTypes.FIELD("raw", DataTypes.BYTES()));
        var reader = new DebeziumJsonDeserializationSchema(type, List.of(), TypeInformation.of(RowData.class), false, false, TimestampFormat.ISO_8601);
        reader.open(null);
        var rows = new ArrayList<RowData>();
        reader.deserialize(value, new ListCollector<>(rows));
        for (RowData row : rows) {
            System.out.println(row.getRowKind().shortString() + " " + row.getDecimal(0, 6, 2) + " " + row.getTimestamp(1, 6) + " " + HexFormat.of().formatHex(row.getBinary(2)));
        }
    }
}
