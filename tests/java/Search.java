import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.opensearch.Version;
import org.opensearch.common.settings.Settings;
import org.opensearch.node.InternalSettingsPreparer;
import org.opensearch.node.Node;
import org.opensearch.plugins.PluginInfo;
import org.opensearch.transport.Netty4ModulePlugin;

/** OpenSearch with its data in the folder and at the port that are named. */
public final class Search {
  private static final PluginInfo NETTY = new PluginInfo(
      "netty4", "", "1", Version.CURRENT, "25", Netty4ModulePlugin.class.getName(), List.of(), false);

  private static final class Own extends Node {
    Own(Settings settings) {
      super(InternalSettingsPreparer.prepareEnvironment(settings, Map.of(), null, () -> "keld"),
          List.of(NETTY), false);
    }
  }

  public static void main(String[] arguments) throws Exception {
    Settings settings = Settings.builder()
        .put("path.home", Path.of(arguments[0]).toString())
        .put("cluster.name", "keld")
        .put("network.host", "127.0.0.1")
        .put("http.port", arguments[1])
        .put("transport.port", "0")
        .put("http.type", "netty4")
        .put("transport.type", "netty4")
        .put("discovery.type", "single-node")
        .put("cluster.routing.allocation.disk.threshold_enabled", false)
        .put("node.processors", 1)
        .build();
    new Own(settings).start();
    Thread.currentThread().join();
  }
}
