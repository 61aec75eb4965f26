import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;

/**
 * Runs Kafka's tools in one JVM, so that they are compiled only once. Each line of standard input has the class of a
 * tool and its arguments. The line "done" follows its output.
 */
class WarmTools {
    public static void main(String[] unused) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            Object arguments = Arrays.copyOfRange(words, 1, words.length);
            Class.forName(words[0]).getMethod("main", String[].class).invoke(null, arguments);
            System.out.println("done");
        }
    }
}
