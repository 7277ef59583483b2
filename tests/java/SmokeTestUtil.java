package org.apache.kafka.streams.tests;

import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;

/** What the smoke test of Kafka Streams uses and its jar lacks. */
public class SmokeTestUtil {
    static final Serde<Integer> intSerde = Serdes.Integer();
    static final Serde<String> stringSerde = Serdes.String();
}
