<?xml version="1.0" encoding="UTF-8"?>
<!-- Apache Avro, whose opinion on schemas counts, and Apicurio's serializers. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>keld.tests</groupId>
  <artifactId>avro</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.avro</groupId><artifactId>avro</artifactId><version>1.12.2</version></dependency>
    <dependency><groupId>io.apicurio</groupId><artifactId>apicurio-registry-avro-serde-kafka</artifactId><version>3.1.7</version></dependency>
    <dependency><groupId>io.apicurio</groupId><artifactId>apicurio-registry-jsonschema-serde-kafka</artifactId><version>3.1.7</version></dependency>
    <dependency><groupId>io.apicurio</groupId><artifactId>apicurio-registry-protobuf-serde-kafka</artifactId><version>3.1.7</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>2.0.20</version></dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin><groupId>org.apache.maven.plugins</groupId><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version></plugin>
    </plugins>
  </build>
</project>
