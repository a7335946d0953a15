import com.google.protobuf.ByteString;
import io.grpc.ClientInterceptor;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.TlsChannelCredentials;
import io.grpc.stub.MetadataUtils;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.File;
import java.security.KeyFactory;
import java.security.SecureRandom;
import java.security.Signature;
import java.security.spec.EdECPrivateKeySpec;
import java.security.spec.NamedParameterSpec;
import java.util.Base64;
import java.util.HexFormat;
import java.util.concurrent.TimeUnit;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.dataformat.toml.TomlMapper;
import twinledger.v1.*;

/**
 * One signed write and one read on the generated stubs alone, following docs/formats.
 *
 * <p>The arguments are a profile and a key file without a passphrase. It uses the profile's first
 * node only, does not resend, and checks no proof.
 */
public final class FirstWrite {
  private static final long MINUTE_US = 60_000_000;
  private static final Metadata.Key<byte[]> TOKEN =
      Metadata.Key.of("twinledger-read-token-bin", Metadata.BINARY_BYTE_MARSHALLER);
  private static final Metadata.Key<String> PROTOCOL =
      Metadata.Key.of("twinledger-protocol", Metadata.ASCII_STRING_MARSHALLER);

  private final ByteString chainId;
  private final JsonNode node;
  private final JsonNode key;

  private FirstWrite(JsonNode profile, JsonNode key) {
    this.chainId = ByteString.fromHex(profile.required("chain_id").asString());
    this.node = profile.required("nodes").required(0);
    this.key = key;
  }

  public static void main(String[] arguments) throws Exception {
    JsonNode profile = new TomlMapper().readTree(new File(arguments[0]));
    FirstWrite client = new FirstWrite(profile, new ObjectMapper().readTree(new File(arguments[1])));
    ManagedChannel channel = client.connect();
    try {
      client.writeAndRead(channel);
    } finally {
      channel.shutdownNow().awaitTermination(10, TimeUnit.SECONDS);
    }
  }

  private void writeAndRead(ManagedChannel channel) throws Exception {
    var flow =
        PropertyChange.newBuilder().setPath("flow").setSet(Value.newBuilder().setDoubleValue(12.5));
    var create = CreateTwin.newBuilder().setTwinId("pump-7").addChanges(flow);
    ByteString signed = transaction(Operation.newBuilder().setCreateTwin(create).build());
    TransactionStatus status =
        LedgerServiceGrpc.newBlockingStub(channel)
            .withDeadlineAfter(30, TimeUnit.SECONDS)
            .withInterceptors(token(LedgerServiceGrpc.getSubmitMethod()))
            .submit(SubmitRequest.newBuilder().setTransaction(signed).build())
            .getStatus();
    // A rejection in a block is an answer, not a gRPC error.
    if (status.getStage() != Stage.STAGE_COMMITTED && status.getStage() != Stage.STAGE_CERTIFIED) {
      throw new IllegalStateException("the write is not committed: " + status);
    }
    long height = status.getReceipt().getHeight();
    Twin twin =
        TwinServiceGrpc.newBlockingStub(channel)
            .withDeadlineAfter(30, TimeUnit.SECONDS)
            .withInterceptors(token(TwinServiceGrpc.getGetTwinMethod()))
            .getTwin(GetTwinRequest.newBuilder().setTwinId("pump-7").setMinHeight(height).build())
            .getTwin();
    for (Property property : twin.getPropertiesList()) {
      System.out.println(property.getPath() + " = " + property.getValue().getDoubleValue());
    }
  }

  /** Trusts only the node's own certificates, under the name ID.twinledger. */
  private ManagedChannel connect() throws Exception {
    var roots = new ByteArrayOutputStream();
    for (JsonNode certificate : node.required("certificates")) {
      roots.write(Base64.getDecoder().decode(certificate.asString()));
    }
    var credentials =
        TlsChannelCredentials.newBuilder()
            .trustManager(new ByteArrayInputStream(roots.toByteArray()))
            .build();
    return Grpc.newChannelBuilder(node.required("client_address").asString(), credentials)
        .overrideAuthority(node.required("id").asString() + ".twinledger")
        .build();
  }

  /** Returns a SignedTransaction. Its bytes may be sent again, and take effect only once. */
  private ByteString transaction(Operation operation) throws Exception {
    byte[] salt = new byte[16];
    new SecureRandom().nextBytes(salt);
    var author =
        Author.newBuilder()
            .setIdentity(key.required("name").asString())
            .setPublicKey(ByteString.fromHex(key.required("public_key").asString()))
            .setSuite(1);
    ByteString body =
        TransactionBody.newBuilder()
            .setChainId(chainId)
            .addAuthors(author)
            .setExpiresAtUs(System.currentTimeMillis() * 1000 + MINUTE_US)
            .setSalt(ByteString.copyFrom(salt))
            .addOperations(operation)
            .build()
            .toByteString();
    return SignedTransaction.newBuilder()
        .setBody(body)
        .addSignatures(sign("twinledger/v1/sign-transaction\0", body))
        .build()
        .toByteString();
  }

  /** Attaches a token for one method at this node, which is valid for a minute. */
  private ClientInterceptor token(MethodDescriptor<?, ?> method) throws Exception {
    long nowUs = System.currentTimeMillis() * 1000;
    ByteString body =
        ReadTokenBody.newBuilder()
            .setChainId(chainId)
            .setNode(node.required("id").asString())
            .setMethod("/" + method.getFullMethodName())
            .setIdentity(key.required("name").asString())
            .setIssuedAtUs(nowUs)
            .setExpiresAtUs(nowUs + MINUTE_US)
            .build()
            .toByteString();
    ByteString signature = sign("twinledger/v1/read-token\0", body);
    var headers = new Metadata();
    headers.put(PROTOCOL, "3");
    headers.put(
        TOKEN, ReadToken.newBuilder().setBody(body).setSignature(signature).build().toByteArray());
    return MetadataUtils.newAttachHeadersInterceptor(headers);
  }

  private ByteString sign(String domain, ByteString body) throws Exception {
    byte[] seed = HexFormat.of().parseHex(key.required("private_key").asString());
    var signer = Signature.getInstance("Ed25519");
    signer.initSign(
        KeyFactory.getInstance("Ed25519")
            .generatePrivate(new EdECPrivateKeySpec(NamedParameterSpec.ED25519, seed)));
    signer.update(ByteString.copyFromUtf8(domain).concat(body).toByteArray());
    return ByteString.copyFrom(signer.sign());
  }
}
