import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.function.BiConsumer;
import org.apache.zookeeper.metrics.MetricsContext;
import org.apache.zookeeper.metrics.MetricsProvider;
import org.apache.zookeeper.metrics.MetricsProviderLifeCycleException;
import org.apache.zookeeper.metrics.impl.DefaultMetricsProvider;

/**
 * Passes a server's metrics on to ZooKeeper's own providers, except for the series per namespace, which show the names of the
 * top-level znodes regardless of ACLs. ZooKeeper's default provider answers `mntr`, so that an exporter does not change its format.
 *
 * Settings, after the prefix `metricsProvider.`:
 * - `exporter`: the class of a further provider, such as that for Prometheus. It gets all the settings.
 * - `exporterAnswersMntr`: whether that provider answers `mntr` instead.
 *
 * The interfaces of the metrics differ between releases, so they are implemented by proxies. Run `npm run java-classes` after a
 * change. A changed class restarts the installed servers at their next update.
 */
public class PulumiMetricsProvider implements MetricsProvider, InvocationHandler {
    /** The objects that receive each call: the providers, or their contexts, or their copies of one metric. The first answers. */
    private final List<Object> receivers = new ArrayList<>();

    @Override
    public void configure(Properties settings) throws MetricsProviderLifeCycleException {
        String exporter = settings.getProperty("exporter");
        boolean exporterAnswers = exporter != null && Boolean.parseBoolean(settings.getProperty("exporterAnswersMntr"));
        if (!exporterAnswers) receivers.add(new DefaultMetricsProvider());
        try {
            if (exporter != null) receivers.add(Class.forName(exporter).getConstructor().newInstance());
        } catch (ReflectiveOperationException error) {
            throw new MetricsProviderLifeCycleException("cannot load metricsProvider.exporter " + exporter, error);
        }
        for (Object provider : receivers) ((MetricsProvider) provider).configure(settings);
    }

    @Override
    public void start() throws MetricsProviderLifeCycleException {
        for (Object provider : receivers) ((MetricsProvider) provider).start();
    }

    @Override
    public void stop() {
        for (Object provider : receivers) ((MetricsProvider) provider).stop();
    }

    @Override
    public void resetAllValues() {
        for (Object provider : receivers) ((MetricsProvider) provider).resetAllValues();
    }

    @Override
    public void dump(BiConsumer<String, Object> sink) {
        ((MetricsProvider) receivers.get(0)).dump(sink);
    }

    @Override
    public MetricsContext getRootContext() {
        List<Object> contexts = new ArrayList<>();
        for (Object provider : receivers) contexts.add(((MetricsProvider) provider).getRootContext());
        return (MetricsContext) combine(MetricsContext.class, contexts);
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
        if (method.getDeclaringClass() == Object.class) return method.invoke(this, args);
        // Every method of a context takes the name of a metric first.
        boolean isHidden = proxy instanceof MetricsContext && ((String) args[0]).endsWith("_per_namespace");
        List<Object> results = new ArrayList<>();
        try {
            if (!isHidden) for (Object receiver : receivers) results.add(method.invoke(receiver, args));
        } catch (InvocationTargetException error) {
            throw error.getCause();
        }
        if (method.getReturnType().isInterface()) return combine(method.getReturnType(), results);
        return results.isEmpty() ? null : results.get(0);
    }

    /** Returns one object that stands for all of these. Without any, it ignores every call. */
    private static Object combine(Class<?> type, List<Object> receivers) {
        // Metrics are updated for every request, so a single one is used directly. A context must always filter.
        if (receivers.size() == 1 && type != MetricsContext.class) return receivers.get(0);
        PulumiMetricsProvider handler = new PulumiMetricsProvider();
        handler.receivers.addAll(receivers);
        return Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler);
    }
}
