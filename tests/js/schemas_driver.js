// Serializers of @kafkajs/confluent-schema-registry and @confluentinc/schemaregistry: values to bytes
// and back (tests/README.md).
'use strict'

const { SchemaRegistry, SchemaType } = require('@kafkajs/confluent-schema-registry')
const { serve, tohex, unhex } = require('./common')

const TYPES = { avro: SchemaType.AVRO, json: SchemaType.JSON, protobuf: SchemaType.PROTOBUF }

/** Loads Confluent's serializers, without the package's index, which loads three cloud SDKs. */
function confluent (url, format) {
  const load = name => require(`@confluentinc/schemaregistry/dist/${name}`)
  const { FieldRuleExecutor, SerdeType } = load('serde/serde')
  // Executes rules of the type MASK: replaces each tagged field with asterisks.
  class Mask extends FieldRuleExecutor {
    configure () {}
    close () {}
    type () { return 'MASK' }
    newTransform () { return { transform: async () => '***' } }
  }
  const rules = new (load('serde/rule-registry').RuleRegistry)()
  rules.registerExecutor(new Mask())
  const client = new (load('schemaregistry-client').SchemaRegistryClient)({ baseURLs: [url] })
  const prefix = format[0].toUpperCase() + format.slice(1)
  const create = (role, config) => new (load(`serde/${format}`)[prefix + role])(client, SerdeType.VALUE, config, rules)
  return { create, meta: load('confluent/meta_pb').file_confluent_meta }
}

/** The type club.Member, from the base64 descriptors of its import and its own file. */
function memberType (descriptors, meta) {
  const { createFileRegistry, fromBinary } = require('@bufbuild/protobuf')
  const { FileDescriptorProtoSchema } = require('@bufbuild/protobuf/wkt')
  const [address, member] = ['address.proto', 'member.proto'].map((name, index) => (
    { ...fromBinary(FileDescriptorProtoSchema, Buffer.from(descriptors[index], 'base64')), name }
  ))
  const imports = { 'address.proto': address, 'confluent/meta.proto': meta, 'google/protobuf/descriptor.proto': meta.dependencies[0] }
  return createFileRegistry(member, name => imports[name]).getMessage('club.Member')
}

class Driver {
  connect ({ registry }) {
    this.url = registry
    this.registry = new SchemaRegistry({ host: registry })
  }

  async write ({ topic, format, schema, value }) {
    const named = { type: TYPES[format], schema }
    const { id } = await this.registry.register(named, { subject: `${topic}-value` })
    return tohex(await this.registry.encode(id, value))
  }

  async read ({ bytes }) {
    return this.registry.decode(unhex(bytes))
  }

  async confluent_write ({ topic, format, descriptors, register, value }) {
    const { create, meta } = confluent(this.url, format)
    const serializer = create('Serializer', { autoRegisterSchemas: register, useLatestVersion: !register })
    if (format !== 'protobuf') return tohex(await serializer.serialize(topic, value))
    const type = memberType(descriptors, meta)
    serializer.registry.add(type)
    return tohex(await serializer.serialize(topic, require('@bufbuild/protobuf').fromJson(type, value)))
  }

  async confluent_read ({ topic, format, bytes }) {
    const value = await confluent(this.url, format).create('Deserializer', {}).deserialize(topic, unhex(bytes))
    return JSON.parse(JSON.stringify(value, (name, field) => (name === '$typeName' ? undefined : field)))
  }
}

serve(new Driver())
