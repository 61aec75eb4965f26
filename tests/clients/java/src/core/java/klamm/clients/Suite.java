package klamm.clients;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.util.Properties;
import java.util.Set;
import java.util.regex.Pattern;

/** Runs tests in sequence and prints each result. See harness/suite.py for the format. */
final class Suite {
    /** One test. It fails by throwing. */
    interface Promise {
        void check() throws Exception;
    }

    final String client;
    private final Pattern match = Pattern.compile(System.getenv().getOrDefault("MATCH", ""));
    private final Set<String> done = Set.of(System.getenv().getOrDefault("DONE", "").split(","));
    private final Set<String> capabilities = Set.of(System.getenv().getOrDefault("CAPABILITIES", "").split(","));

    /** Named after the version of kafka-clients. Its class AppInfoParser has no stable package. */
    Suite() {
        this("java-" + kafkaVersion());
    }

    Suite(String client) {
        this.client = client;
    }

    private static String kafkaVersion() {
        Properties release = new Properties();
        try (InputStream file = Suite.class.getResourceAsStream("/kafka/kafka-version.properties")) {
            release.load(file);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return release.getProperty("version");
    }

    void promise(String name, Promise promise) {
        if (!wanted(name)) {
            return;
        }
        say("start", name, "");
        try {
            promise.check();
            say("pass", name, "");
        } catch (Throwable error) {
            error.printStackTrace();
            say("fail", name, "\t" + oneLine(error));
        }
    }

    /** Runs a test, or skips it if the broker lacks {@code capability}. */
    void needs(String capability, String name, Promise promise) {
        if (capabilities.contains(capability)) {
            promise(name, promise);
        } else if (wanted(name)) {
            say("skip", name, "\tthe broker lacks " + capability);
        }
    }

    private boolean wanted(String name) {
        return match.matcher(client + " " + name).find() && !done.contains(client + "/" + name);
    }

    private void say(String verdict, String name, String note) {
        System.out.println("::" + verdict + "\t" + client + "\t" + name + note);
        System.out.flush();
    }

    private static String oneLine(Throwable error) {
        StackTraceElement place = null;
        for (StackTraceElement element : error.getStackTrace()) {
            if (element.getClassName().startsWith("klamm.clients") && !element.getClassName().endsWith("Expect")) {
                place = element;
                break;
            }
        }
        String where = place == null ? "" : " (" + place.getFileName() + ":" + place.getLineNumber() + ")";
        return error.toString().replaceAll("\\s+", " ") + where;
    }
}
