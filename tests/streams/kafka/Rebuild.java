import io.debezium.transforms.ExtractNewRecordState;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.source.SourceRecord;

/**
 * Rebuilds a table from a topic with Kafka's own client, Kafka Connect's JSON converter and Debezium's transformation. Prints each row as
 * JSON. The arguments are the broker, the topic, and "flat" for rows without schemas or else the transformation's mode for deletions.
 */
public final class Rebuild {
    private static JsonConverter converter(boolean hasSchemas, boolean isKey) {
        JsonConverter converter = new JsonConverter();
        converter.configure(Map.of("schemas.enable", hasSchemas), isKey);
        return converter;
    }

    public static void main(String[] arguments) {
        String topic = arguments[1];
        boolean isDebezium = !arguments[2].equals("flat");
        JsonConverter keys = converter(isDebezium, true);
        JsonConverter values = converter(isDebezium, false);
        JsonConverter plain = converter(false, false);
        ExtractNewRecordState<SourceRecord> flatten = new ExtractNewRecordState<>();
        flatten.configure(Map.of("delete.tombstone.handling.mode", isDebezium ? arguments[2] : "drop"));

        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        List<TopicPartition> partitions = consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
        for (TopicPartition partition : partitions) {
            Map<String, String> rows = new HashMap<>();
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                for (ConsumerRecord<byte[], byte[]> message : consumer.poll(Duration.ofSeconds(1))) {
                    SchemaAndValue key = keys.toConnectData(topic, message.key());
                    SchemaAndValue value = values.toConnectData(topic, message.value());
                    if (key.value() == null) {
                        rows.clear();
                        continue;
                    }
                    if (Utils.toPositive(Utils.murmur2(message.key())) % partitions.size() != partition.partition()) {
                        throw new AssertionError("the key " + key.value() + " is in another partition than Kafka's producer would choose");
                    }
                    SourceRecord record = new SourceRecord(null, null, topic, 0, key.schema(), key.value(), value.schema(), value.value());
                    record = isDebezium ? flatten.apply(record) : record;
                    if (record == null) {
                        continue;
                    }
                    String row = record.value() == null ? null : new String(plain.fromConnectData(topic, record.valueSchema(), record.value()));
                    if (row == null || row.contains("\"__deleted\":\"true\"")) {
                        rows.remove(key.value().toString());
                    } else {
                        rows.put(key.value().toString(), row.replace(",\"__deleted\":\"false\"", ""));
                    }
                }
            }
            rows.values().forEach(System.out::println);
        }
        consumer.close();
    }
}
