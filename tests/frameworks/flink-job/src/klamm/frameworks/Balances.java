package klamm.frameworks;

import java.util.HashMap;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.KafkaSinkBuilder;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * The Flink job: appends the balance of its account to each payment ({@code account,id,amount}).
 *
 * <p>Arguments: the brokers, the name of the job, and settings as {@code KEY=VALUE}. Keys that begin with {@code sink.} are for the
 * sink's producer, the others for Flink. The job runs in a MiniCluster in this process.
 */
public final class Balances {
    private static final String SINK = "sink.";

    private Balances() {}

    private static final class Add extends RichMapFunction<String, String> {
        private static final long serialVersionUID = 1;
        private transient ValueState<Long> balance;

        @Override
        public void open(OpenContext context) {
            balance = getRuntimeContext().getState(new ValueStateDescriptor<>("balance", Long.class));
        }

        @Override
        public String map(String payment) throws Exception {
            long before = balance.value() == null ? 0 : balance.value();
            balance.update(before + Long.parseLong(payment.split(",")[2]));
            return payment + "," + balance.value();
        }
    }

    private static String account(String payment) {
        return payment.split(",")[0];
    }

    public static void main(String[] args) throws Exception {
        String brokers = args[0];
        String name = args[1];
        KafkaSource<String> source = KafkaSource.<String>builder()
                .setBootstrapServers(brokers)
                .setTopics(name + ".payments")
                .setGroupId(name)
                // Not the group's offsets: a job that has lost its state must produce duplicates.
                .setStartingOffsets(OffsetsInitializer.earliest())
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        KafkaSinkBuilder<String> sink = KafkaSink.<String>builder()
                .setBootstrapServers(brokers)
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(name)
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic(name + ".balances")
                        .setKeySerializationSchema((String result) -> account(result).getBytes())
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build());
        Map<String, String> settings = new HashMap<>();
        for (int n = 2; n < args.length; n++) {
            String[] setting = args[n].split("=", 2);
            if (setting[0].startsWith(SINK)) {
                sink.setProperty(setting[0].substring(SINK.length()), setting[1]);
            } else {
                settings.put(setting[0], setting[1]);
            }
        }
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.getExecutionEnvironment(Configuration.fromMap(settings));
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "payments").uid("payments")
                .keyBy(Balances::account)
                .map(new Add()).uid("add")
                .sinkTo(sink.build()).uid("balances");
        flink.execute(name);
    }
}
