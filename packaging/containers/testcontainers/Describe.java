import com.github.dockerjava.api.command.InspectContainerResponse;
import com.github.dockerjava.api.model.ContainerConfig;
import java.lang.reflect.Field;
import java.nio.charset.StandardCharsets;
import java.util.LinkedHashMap;
import java.util.Map;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.LogMessageWaitStrategy;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.testcontainers.utility.DockerImageName;

/**
 * Prints as JSON what Testcontainers would ask of Docker: the variables, the command, the start script and
 * the log line. Connects to nothing. Arguments: apache or confluent, the container's host name, the mapped port.
 */
public class Describe {
    static final Map<String, Object> asked = new LinkedHashMap<>();

    public static void main(String[] arguments) throws Exception {
        var port = Integer.valueOf(arguments[2]);
        var image = DockerImageName.parse("klamm-testcontainers");
        var running = new InspectContainerResponse() {
            @Override
            public ContainerConfig getConfig() {
                return new ContainerConfig().withHostName(arguments[1]);
            }
        };
        if (arguments[0].equals("apache")) {
            new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka")) {
                {
                    withListener("kafka:19092");
                    configure();
                    containerIsStarting(running);
                    note(this, getWaitStrategy());
                }

                @Override
                public String getBootstrapServers() {
                    return "localhost:" + port;
                }

                @Override
                public void copyFileToContainer(Transferable file, String path) {
                    note(file, path);
                }
            };
        } else {
            new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka")) {
                {
                    configure();
                    containerIsStarting(running);
                    note(this, getWaitStrategy());
                }

                @Override
                public String getBootstrapServers() {
                    return "localhost:" + port;
                }

                @Override
                public void copyFileToContainer(Transferable file, String path) {
                    note(file, path);
                }
            };
        }
        System.out.println(new ObjectMapper().writeValueAsString(asked));
    }

    static void note(Transferable file, String path) {
        asked.put("script", new String(file.getBytes(), StandardCharsets.UTF_8));
        asked.put("script_path", path);
        asked.put("script_mode", file.getFileMode());
    }

    static void note(GenericContainer<?> container, Object waiting) throws ReflectiveOperationException {
        Field line = LogMessageWaitStrategy.class.getDeclaredField("regEx");
        line.setAccessible(true);
        asked.put("env", container.getEnvMap());
        asked.put("command", container.getCommandParts());
        asked.put("port", container.getExposedPorts().get(0));
        asked.put("line", line.get(waiting));
    }
}
