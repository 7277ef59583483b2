import com.google.protobuf.DescriptorProtos.FileDescriptorProto;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.TimestampProto;
import com.google.protobuf.util.JsonFormat;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;

/**
 * Serializes messages with Google's Protobuf library. Each input line has a file descriptor in hexadecimal, a space, and
 * the file's first message as JSON. Each output line has that message in hexadecimal.
 */
public final class ProtobufWriter {
    private ProtobufWriter() {}

    public static void main(String[] arguments) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] parts = line.split(" ", 2);
            FileDescriptorProto proto = FileDescriptorProto.parseFrom(HexFormat.of().parseHex(parts[0]));
            FileDescriptor file = FileDescriptor.buildFrom(proto, new FileDescriptor[] {TimestampProto.getDescriptor()});

            DynamicMessage.Builder message = DynamicMessage.newBuilder(file.getMessageTypes().get(0));
            JsonFormat.parser().merge(parts[1], message);
            System.out.println(HexFormat.of().formatHex(message.build().toByteArray()));
        }
    }
}
