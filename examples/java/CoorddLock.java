// A lock and an election for Java 17 or later, without other libraries.
//
// Start a cluster with "coordd cluster", and run "java CoorddLock.java" in two terminals. One process works, and the
// other takes over when that one ends. To use the lock in your program, copy this file and add a package.
// docs/locks.md explains it. It reads these variables, or system properties with the same names:
//
//   COORDD_ENDPOINTS                        addresses of all members, separated by commas
//   COORDD_CREDENTIALS                      folder of "coordd credentials", which may be renewed at any time
//   COORDD_CACERT, COORDD_CERT, COORDD_KEY  PEM files instead of those in that folder
//   COORDD_USER, COORDD_PASSWORD            login with a password; COORDD_USER may also be name:password

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.InetAddress;
import java.net.URI;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/** A held lock, for one try-with-resources statement. Any thread may use it. */
public final class CoorddLock implements AutoCloseable {
    /** A dead holder keeps the lock for this time. */
    private static final long TTL_MS = 1000 * Long.parseLong(setting("TTL", "10"));

    private final String lease;
    private final String key; // in base64
    private final Consumer<Exception> onLost;
    private final AtomicReference<Exception> cause = new AtomicReference<>(); // of the loss or the release
    private final CountDownLatch ended = new CountDownLatch(1);
    private volatile long sent; // time of the last request that has renewed the lease
    private volatile long token; // 0 while waiting
    private String reported = ""; // the last key that was reported as data

    /** The cluster has refused a request or the credentials. The request must not be repeated. */
    public static final class Refused extends IOException {
        private static final long serialVersionUID = 1;
        /** One of the reasons in docs/http.md, or empty. */
        public final String reason;

        Refused(String message, String reason) {
            super(message);
            this.reason = reason;
        }
    }

    /** The lock is lost or released. */
    public static final class Lost extends IOException {
        private static final long serialVersionUID = 1;

        Lost(String message) {
            super(message);
        }
    }

    /** Holds the lock in the first argument, and writes under it until the process is stopped. */
    public static void main(String[] args) throws IOException {
        String name = args.length > 0 ? args[0] : "jobs/report";
        var worker = Thread.currentThread();
        var released = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> { // ^C and SIGTERM release the lock
            worker.interrupt();
            released.join();
        }));
        try {
            System.out.println("leader: " + leader(name).orElse("nobody"));
            try (var held = CoorddLock.acquire(name, CoorddLock::stop, processName())) {
                System.out.println("working with token " + held.token());
                while (true) {
                    held.put(name + ".result", "token " + held.token());
                    Thread.sleep(1000);
                }
            }
        } catch (InterruptedException signal) {
            // The lock is released.
        } finally {
            released.complete(null);
        }
    }

    private static void stop(Exception error) {
        System.err.println("lost the lock: " + error.getMessage());
        Runtime.getRuntime().halt(1); // during System.exit, other threads would keep working
    }

    /**
     * Waits for a lock.
     *
     * @param onLost must stop the work at once, because the next holder is about to start; any thread may call it
     * @param value may be empty; otherwise the lock is an election, and others read the value with {@link #leader}
     */
    public static CoorddLock acquire(String name, Consumer<Exception> onLost, String value)
            throws IOException, InterruptedException {
        var lock = new CoorddLock(name, onLost);
        try {
            for (Runnable job : List.<Runnable>of(lock::renew, lock::watchDeadline)) {
                var thread = new Thread(job, "lock " + name);
                thread.setDaemon(true);
                thread.start();
            }
            lock.campaign(encode(name), encode(value));
            return lock;
        } catch (Throwable error) {
            lock.close();
            throw error;
        }
    }

    /** Returns the value of the leader of an election, or nothing if nobody leads. */
    public static Optional<String> leader(String name) throws IOException, InterruptedException {
        try {
            String answer = Api.call("election/leader", Json.format("{'name':%s}", encode(name)));
            return Optional.of(new String(Base64.getDecoder().decode(Json.field(answer, "value")), UTF_8));
        } catch (Refused error) {
            if (error.reason.equals("election_no_leader")) return Optional.empty();
            throw error;
        }
    }

    /** Returns the fencing token, which grows with each holder. */
    public long token() {
        return token;
    }

    /** Throws Lost if the lock may be lost. */
    public void check() throws Lost {
        if (left() <= 0) lose(new Lost(Api.explain("no member has renewed the lease in time")));
        if (cause.get() != null) throw new Lost(cause.get().getMessage());
    }

    /** Writes a key, and throws Lost instead if the lock is lost. */
    public void put(String to, String value) throws IOException, InterruptedException {
        fenced(Json.format("{'request_put':{'key':%s,'value':%s}}", encode(to), encode(value)));
    }

    /** Gives the lock to the next waiter. Stop the work first. */
    @Override
    public void close() {
        end(new Lost("the lock is released"));
        boolean interrupted = Thread.interrupted(); // an interrupted thread releases its lock, too
        try {
            Api.call("lease/revoke", Json.format("{'ID':%s}", lease));
        } catch (IOException error) {
            // The lease expires instead.
        } catch (InterruptedException again) {
            interrupted = true;
        }
        if (interrupted) Thread.currentThread().interrupt();
    }

    private CoorddLock(String name, Consumer<Exception> onLost) throws IOException, InterruptedException {
        String request = Json.format("{'TTL':%s,'name':%s}", TTL_MS / 1000, processName());
        this.onLost = onLost;
        sent = now();
        lease = Json.field(Api.call("lease/grant", request), "ID");
        key = encode(name + "/" + Long.toHexString(Long.parseLong(lease)));
    }

    private void campaign(String name, String value) throws IOException, InterruptedException {
        // The key keeps the place in the queue between the calls below.
        Api.call("kv/put", Json.format("{'key':%s,'lease':%s,'value':%s}", key, lease, value));
        String request = Json.format("{'name':%s,'lease':%s,'value':%s}", name, lease, value);
        while (token == 0) {
            reportData(name);
            check();
            try {
                String won = Api.call("election/campaign", request);
                check();
                token = Long.parseLong(Json.field(won, "rev"));
            } catch (Refused | Lost error) {
                throw error;
            } catch (IOException timeout) {
                // Another process still holds the lock.
            }
            check();
        }
    }

    /** Warns if the first key of the queue is no holder. The key of a holder ends with its lease. */
    private void reportData(String name) throws InterruptedException {
        try {
            String first = Api.call("election/leader", Json.format("{'name':%s}", name));
            String found = new String(Base64.getDecoder().decode(Json.field(first, "key")), UTF_8);
            String id = Json.field(first, "lease");
            boolean holder = !id.isEmpty() && found.endsWith("/" + Long.toString(Long.parseLong(id), 16));
            if (holder || found.equals(reported)) return;
            reported = found;
            System.err.println("the key " + Json.quote(found).replaceAll("\\p{C}", "?")
                    + " is data, but blocks the lock: use a name that has no keys below it");
        } catch (IOException error) {
            // The campaign reports errors.
        }
    }

    private void fenced(String operation) throws IOException, InterruptedException {
        check();
        String holds = Json.format("{'key':%s,'target':'CREATE','create_revision':%s}", key, token);
        String answer = Api.call("kv/txn", "{\"compare\":[" + holds + "],\"success\":[" + operation + "]}");
        if (!Json.field(answer, "succeeded").equals("true")) lose(new Lost("the key of the lock is gone"));
        check();
    }

    /** Returns the time until the deadline. The lease lives for the TTL after its request was sent. */
    private long left() {
        return sent + TTL_MS * 7 / 8 - now();
    }

    /** Notices the deadline without a member, which may be frozen. */
    private void watchDeadline() {
        try {
            while (!ended.await(left(), MILLISECONDS)) check();
        } catch (Lost | InterruptedException error) {
            lose(error);
        }
    }

    private void renew() {
        try {
            while (!ended.await(sent + TTL_MS / 4 - now(), MILLISECONDS)) {
                long sending = now();
                String answer = Api.call("lease/keepalive", Json.format("{'ID':%s}", lease));
                if (Json.field(answer, "TTL").isEmpty()) throw new Lost("the lease has ended");
                sent = sending;
                // Somebody may have deleted the key. Without a read, a member of 0.9.0 could compare old data.
                if (token != 0) fenced(Json.format("{'request_range':{'key':%s}}", key));
            }
        } catch (IOException | InterruptedException | RuntimeException error) {
            lose(error);
        }
    }

    private void lose(Exception error) {
        if (end(error) && token != 0) onLost.accept(error);
    }

    /** Stops the renewals, and reports whether this is the first call. */
    private boolean end(Exception why) {
        boolean first = cause.compareAndSet(null, why);
        ended.countDown();
        return first;
    }

    /** Returns the time of a monotonic clock, in milliseconds. */
    private static long now() {
        return System.nanoTime() / 1_000_000;
    }

    private static String encode(String text) {
        return Base64.getEncoder().encodeToString(text.getBytes(UTF_8));
    }

    private static String setting(String name, String otherwise) {
        String value = System.getProperty(name, System.getenv(name));
        return value == null || value.isEmpty() ? otherwise : value;
    }

    private static String processName() {
        String process = "java[" + ProcessHandle.current().pid() + "]";
        try {
            return InetAddress.getLocalHost().getHostName() + " " + process;
        } catch (UnknownHostException error) {
            return process;
        }
    }

    /** Calls of the members, with the login. */
    private static final class Api {
        static final String ENDPOINTS = setting("COORDD_ENDPOINTS", "127.0.0.1:2379");
        static final String USER = setting("COORDD_USER", "");
        static final String PASSWORD = setting("COORDD_PASSWORD", "");
        static final int TIMEOUT_MS = (int) Math.min(2000, TTL_MS / 4);
        /** All members may refuse TLS for this time, because they may not know new credentials yet. */
        static final int TLS_PATIENCE_MS = 2000;
        static final Pattern NEEDS_LOGIN =
                Pattern.compile("invalid auth token|revision of auth store is old|user name is empty");

        /** By URL. A token is empty if authentication is off. */
        static final Map<String, String> tokens = new ConcurrentHashMap<>();
        /** The last error of each URL and of the files, until they work again. */
        static final Map<String, String> failures = new ConcurrentHashMap<>();
        static volatile int first; // index of the endpoint that has answered last

        /** Calls the API. It tries one member after another, for about the TTL. */
        static String call(String path, String request) throws IOException, InterruptedException {
            boolean tls = Tls.sockets() != null;
            List<String> urls = Arrays.stream(ENDPOINTS.split(",")).map(endpoint -> url(endpoint, tls)).toList();
            String once = UUID.randomUUID().toString(); // a write runs only once, even if it is sent again
            var distrusted = new HashSet<String>(); // the URLs with which TLS has failed
            long start = now();
            for (int index = first; ; index = (index + 1) % urls.size()) {
                String url = urls.get(index);
                try {
                    var headers = Map.of("Idempotency-Key", once, "Authorization", login(url));
                    String answer = post(url, path, request, headers);
                    first = index;
                    failures.remove(url);
                    return answer;
                } catch (Refused error) {
                    throw error;
                } catch (IOException error) {
                    // A refusal sometimes arrives as a broken connection.
                    if (!distrusted.contains(url)) failures.put(url, error.toString());
                    if (Tls.isRefusal(error)) distrusted.add(url);
                    if (distrusted.containsAll(urls) && now() - start >= TLS_PATIENCE_MS) {
                        var why = "TLS fails with all members: check or renew the certificates (COORDD_CREDENTIALS)";
                        throw new Refused(explain(why), "");
                    }
                    if (now() - start >= TTL_MS) throw new IOException(explain("no answer from " + ENDPOINTS), error);
                }
                Thread.sleep(100);
            }
        }

        /** Adds the last failures to a message. */
        static String explain(String problem) {
            var text = new StringBuilder(problem);
            failures.forEach((url, failure) -> text.append("\n  " + url + ": " + failure));
            return text.toString();
        }

        /** Returns the URL of a member. Only an explicit http:// lets a password travel unencrypted. */
        static String url(String endpoint, boolean tls) {
            endpoint = endpoint.strip().replaceAll("/+$", "");
            if (!endpoint.contains("://")) {
                if (tls || USER.isEmpty()) return (tls ? "https://" : "http://") + endpoint;
                throw new IllegalStateException(
                        "write https://" + endpoint + ", or http://" + endpoint + " to send the password unencrypted");
            }
            if (!tls || endpoint.matches("(?i)https:.*")) return endpoint;
            throw new IllegalStateException(endpoint + " is unencrypted, but there are files for TLS: write https://");
        }

        /** Returns the token for a member, and logs in there if necessary. */
        static String login(String url) throws IOException {
            String token = USER.isEmpty() ? "" : tokens.get(url);
            if (token != null) return token;
            var user = PASSWORD.isEmpty() && USER.contains(":") ? USER.split(":", 2) : new String[] {USER, PASSWORD};
            try {
                String request = Json.format("{'name':%s,'password':%s}", user[0], user[1]);
                token = Json.field(post(url, "auth/authenticate", request, Map.of()), "token");
            } catch (Refused error) {
                if (!error.getMessage().endsWith("authentication is not enabled")) {
                    throw new Refused(error.getMessage() + ": check COORDD_USER and COORDD_PASSWORD", "");
                }
                token = "";
            }
            tokens.put(url, token);
            return token;
        }

        /** Sends one request to one member. After an error other than Refused, it may be sent again. */
        static String post(String url, String path, String request, Map<String, String> headers) throws IOException {
            var http = (HttpURLConnection) URI.create(url + "/v3/" + path).toURL().openConnection();
            SSLSocketFactory sockets = Tls.sockets();
            if (sockets != null) ((HttpsURLConnection) http).setSSLSocketFactory(sockets);
            http.setConnectTimeout(TIMEOUT_MS);
            http.setReadTimeout(TIMEOUT_MS);
            http.setInstanceFollowRedirects(false); // a redirect must not get the password or the token
            http.setRequestProperty("Content-Type", "application/json");
            headers.forEach((name, value) -> {
                if (!value.isEmpty()) http.setRequestProperty(name, value);
            });
            http.setDoOutput(true);
            http.getOutputStream().write(request.getBytes(UTF_8));
            int status = http.getResponseCode();
            try (var body = status < 400 ? http.getInputStream() : http.getErrorStream()) {
                String answer = body == null ? "" : new String(body.readAllBytes(), UTF_8);
                if (status != 200) throw failure(url, status, answer);
                if (!answer.strip().endsWith("}")) throw new IOException("the answer is incomplete");
                return answer;
            }
        }

        /** Returns the error in a response, and forgets a token that the member has refused. */
        static IOException failure(String url, int status, String answer) {
            String message = Json.field(answer, "message");
            String reason = Json.field(answer, "reason");
            if (message.isEmpty()) message = "status %s: %.200s".formatted(status, answer.strip()); // of a proxy
            boolean overloaded = status == 429 && !reason.equals("no_space");
            if (!USER.isEmpty() && NEEDS_LOGIN.matcher(message).find()) {
                tokens.remove(url);
            } else if (status < 500 && !overloaded || message.contains("authentication failed")) {
                return new Refused(message, reason);
            }
            return new IOException(message);
        }
    }

    /** The PEM files for TLS. */
    private static final class Tls {
        static final String CA = file("COORDD_CACERT", "ca.pem");
        static final String CERT = file("COORDD_CERT", "cert.pem");
        static final String KEY = file("COORDD_KEY", "key.pem");

        static List<String> loaded; // the last usable contents
        static SSLSocketFactory factory; // for these contents

        static String file(String variable, String name) {
            String folder = setting("COORDD_CREDENTIALS", "");
            return setting(variable, folder.isEmpty() ? "" : Path.of(folder, name).toString());
        }

        /** Returns sockets for the present files, or for the former ones while they are being replaced, or null. */
        static synchronized SSLSocketFactory sockets() {
            if (CERT.isEmpty() != KEY.isEmpty()) throw new IllegalStateException("set both COORDD_CERT and COORDD_KEY");
            if (CA.isEmpty() && CERT.isEmpty()) return null;
            try {
                var contents = new ArrayList<String>();
                for (String file : List.of(CA, CERT, KEY)) {
                    contents.add(file.isEmpty() ? null : Files.readString(Path.of(file), ISO_8859_1));
                }
                if (!contents.equals(loaded)) factory = load(contents.get(0), contents.get(1), contents.get(2));
                loaded = contents;
                Api.failures.remove("files");
            } catch (IOException | GeneralSecurityException | IllegalArgumentException error) {
                String problem = "cannot use " + String.join(" ", CA, CERT, KEY).strip() + ": " + error;
                Api.failures.put("files", problem);
                if (factory == null) throw new IllegalStateException(problem, error);
            }
            return factory;
        }

        /** Reports whether one end has refused the other, as opposed to a broken connection. */
        static boolean isRefusal(IOException error) {
            return error instanceof SSLException && (error.getCause() instanceof CertificateException
                    || error.toString().matches(".*(fatal alert|unrecognized SSL message).*"));
        }

        static SSLSocketFactory load(String ca, String cert, String key) throws IOException, GeneralSecurityException {
            KeyStore authorities = null; // stands for those of the system
            if (ca != null) {
                authorities = newStore();
                for (var each : certificates(ca)) authorities.setCertificateEntry("ca" + authorities.size(), each);
            }
            var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            trust.init(authorities);

            KeyStore own = newStore();
            char[] noPassword = {};
            if (cert != null) {
                Certificate[] chain = certificates(cert);
                own.setKeyEntry("own", privateKey(key, chain[0]), noPassword, chain);
            }
            var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
            keys.init(own, noPassword);

            var context = SSLContext.getInstance("TLS");
            context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
            return context.getSocketFactory();
        }

        static KeyStore newStore() throws IOException, GeneralSecurityException {
            var store = KeyStore.getInstance("JKS");
            store.load(null, null);
            return store;
        }

        static Certificate[] certificates(String pem) throws GeneralSecurityException {
            var all = new ArrayList<Certificate>();
            for (byte[] der : blocks(pem, "CERTIFICATE")) {
                all.add(CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(der)));
            }
            if (all.isEmpty()) throw new GeneralSecurityException("a file has no certificate in PEM form");
            return all.toArray(Certificate[]::new);
        }

        /** Returns the key, after checking that it belongs to the certificate. */
        static PrivateKey privateKey(String pem, Certificate cert) throws GeneralSecurityException {
            byte[] der = blocks(pem, "PRIVATE KEY").stream().findFirst().orElseThrow(() -> new GeneralSecurityException(
                    "the key is not in unencrypted PKCS #8: convert it with \"openssl pkcs8 -topk8 -nocrypt\""));
            String kind = cert.getPublicKey().getAlgorithm();
            PrivateKey key = KeyFactory.getInstance(kind).generatePrivate(new PKCS8EncodedKeySpec(der));
            var signer = Signature.getInstance(
                    Map.of("EC", "SHA256withECDSA", "RSA", "SHA256withRSA").getOrDefault(kind, kind));
            signer.initSign(key);
            byte[] signature = signer.sign();
            signer.initVerify(cert.getPublicKey());
            if (!signer.verify(signature)) throw new GeneralSecurityException("the key is of another certificate");
            return key;
        }

        static List<byte[]> blocks(String pem, String label) {
            return Pattern.compile("-----BEGIN " + label + "-----([^-]*)-----END").matcher(pem).results()
                    .map(block -> Base64.getMimeDecoder().decode(block.group(1))).toList();
        }
    }

    /** As much JSON as the calls above need. Java's standard library has none. */
    private static final class Json {
        static final Pattern NEEDS_ESCAPE = Pattern.compile("[\"\\\\\\p{Cntrl}]");

        /** Fills a template that has single quotes. The values become strings, which the API accepts as numbers. */
        static String format(String template, Object... values) {
            return template.replace('\'', '"').formatted(Arrays.stream(values).map(Json::quote).toArray());
        }

        static String quote(Object value) {
            return '"' + NEEDS_ESCAPE.matcher(value.toString())
                    .replaceAll(c -> Matcher.quoteReplacement("\\u%04x".formatted((int) c.group().charAt(0)))) + '"';
        }

        /** Returns the first string or scalar with this name at any depth, or "". Only quotes are unescaped. */
        static String field(String json, String name) {
            var m = Pattern.compile('"' + name + "\"\\s*:\\s*(?:\"((?:[^\"\\\\]++|\\\\.)*+)\"|(\\w+))").matcher(json);
            if (!m.find()) return "";
            return m.group(1) == null ? m.group(2) : m.group(1).replace("\\\"", "\"");
        }
    }
}
