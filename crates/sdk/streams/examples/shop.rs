//! Live reports for a web shop: sales per minute, top searches, abandoned carts and enriched
//! orders.
//!
//! ```sh
//! keld dev                                   # in one terminal
//! cargo run -p keld-streams --example shop   # in another: simulates visitors and prints the reports
//! ```
//!
//! `shop ADDRESS reports` only computes the reports, for events produced elsewhere. Instances can
//! be started and killed at any time: they share the work and count every event exactly once.

use keld_client::{
    Admin, Client, ClientConfig, Consumer, ConsumerConfig, ConsumerRecord, NewTopic, OffsetReset,
    Producer, ProducerConfig, ProducerRecord, parse_addresses,
};
use keld_env::Env;
use keld_env::os::OsRuntime;
use keld_streams::{Application, JoinWindows, Settings, Topology, Windows};
use keld_types::{GroupId, IsolationLevel, TopicName};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt::{self, Display};
use std::io::{IsTerminal, stdout};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const EVENTS: [&str; 4] = ["shop.orders", "shop.searches", "shop.clicks", "shop.customers"];
const REPORTS: [&str; 4] = ["shop.sales", "shop.top-searches", "shop.left-behind", "shop.bought"];

/// The number of lines that each printed report shows.
const LINES: usize = 5;

/// Builds the topology. Events are JSON keyed by cart number. Customers are keyed by customer
/// number.
fn reports() -> Topology {
    let topology = Topology::new();
    let [orders, searches, clicks] =
        [EVENTS[0], EVENTS[1], EVENTS[2]].map(|topic| topology.stream::<String, Value>(topic));
    let customers = topology.global_table::<String, Value>(EVENTS[3]);
    let cents = |event: &Value| event["cents"].as_u64().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

    orders
        .group_by(|_, _| "all".to_owned())
        .windowed(Windows::Tumbling { size: MINUTE, grace: MINUTE })
        .aggregate("sales", || 0, move |_, order, sum: &mut u64| *sum += cents(order))
        .to_stream()
        .map(|minute, sum| (minute.window.start, json!(sum)))
        .to("shop.sales");

    // Count each query, then keep the most frequent ones.
    searches
        .group_by(move |_, search| text(&search["query"]))
        .count("queries")
        .group_by(|query, count| ("all".to_owned(), (query.clone(), *count)))
        .aggregate(
            "top",
            Vec::new,
            |_, row, top: &mut Vec<(String, u64)>| {
                top.push(row.clone());
                top.sort_by(|one, other| other.1.cmp(&one.1).then_with(|| one.0.cmp(&other.0)));
                top.truncate(LINES);
            },
            |_, row, top| top.retain(|other| other != row),
        )
        .map_values(|_, top| json!(top))
        .to("shop.top-searches");

    // A cart with no order within one minute is abandoned.
    let chosen = clicks.filter(|_, click| click["action"] == "add");
    let soon = JoinWindows { before: Duration::ZERO, after: MINUTE, grace: Duration::ZERO };
    chosen
        .left_join("left-behind", &orders, soon, |_, click, order| match order {
            Some(_) => None,
            None => Some(click["product"].clone()),
        })
        .flat_map_values(|_, product| product.clone())
        .to("shop.left-behind");

    let carts = chosen.group_by_key().aggregate("carts", Vec::new, move |_, click, products| {
        products.push(text(&click["product"]));
    });
    orders
        .join_table("bought", &carts, |_, order, products: &Vec<String>| {
            let mut order = order.clone();
            order["products"] = json!(products);
            order
        })
        .left_join_global(
            &customers,
            move |_, order| text(&order["customer"]),
            |_, order, customer| {
                let mut order = order.clone();
                order["customer"] = customer.cloned().unwrap_or_default();
                order
            },
        )
        .to("shop.bought");
    topology
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let settings = Settings::new("shop", &address)?;
    let runtime = OsRuntime::start(1, 1)?;
    let env = runtime.env();
    let config = ClientConfig::new(parse_addresses(&address)?);
    let client = runtime.block_on(open(env.clone(), config)).ok_or("it panicked")??;
    let application = Application::start(reports(), settings)?;
    if arguments.next().is_some_and(|word| word == "reports") {
        return Ok(application.wait()?);
    }
    let shown = runtime.block_on(async move {
        tokio::try_join!(visit(&env, &client), show(&client))
            .map(|_| ())
            .map_err(|it| it.to_string())
    });
    Ok(shown.ok_or("it panicked")??)
}

/// Connects and creates the event and report topics.
async fn open(env: Env, config: ClientConfig) -> Result<Client, keld_client::ClientError> {
    let client = Client::connect(env, config).await?;
    let topic = |name: &&str| NewTopic::new(TopicName::new(*name)).with_partitions(3);
    let topics: Vec<NewTopic> = EVENTS.iter().chain(&REPORTS).map(topic).collect();
    // Existing topics are left unchanged.
    Admin::new(client.clone()).create_topics(&topics, false).await?;
    Ok(client)
}

/// Simulates ten visitors per second. Each searches, adds a product and, two times in three, buys
/// it.
async fn visit(env: &Env, client: &Client) -> Result<(), Box<dyn Error + Send + Sync>> {
    let products = [("boots", 8_995), ("rain coat", 6_490), ("scarf", 2_450), ("teapot", 3_200)];
    let customers = [("Ada", "London"), ("Emmy", "Erlangen"), ("Sofia", "Stockholm")];
    let producer = Producer::new(client, ProducerConfig::default())?;
    let send = async |topic: &str, key: String, event: Value| {
        let record = ProducerRecord::new(TopicName::new(topic), event.to_string()).with_key(key);
        producer.send(record).await.map(drop)
    };
    for (number, (name, town)) in customers.iter().enumerate() {
        send(EVENTS[3], number.to_string(), json!({ "name": name, "town": town })).await?;
    }
    for cart in 1_u64.. {
        // The first products are the favourites.
        let favour = env.random.below(4).min(env.random.below(4));
        let (product, price) = products[favour as usize];
        let customer = env.random.below(3).to_string();
        send(EVENTS[1], cart.to_string(), json!({ "query": product })).await?;
        send(EVENTS[2], cart.to_string(), json!({ "product": product, "action": "add" })).await?;
        if env.random.below(3) > 0 {
            let order = json!({ "order": cart, "customer": customer, "cents": price });
            send(EVENTS[0], cart.to_string(), order).await?;
        }
        env.clock.sleep_until(env.clock.monotonic() + Duration::from_millis(100)).await;
    }
    Ok(())
}

/// The latest values of the example shop's reports, such as sales per minute, for printing.
#[derive(Default)]
struct Board {
    /// Sales in cents, by minute since the Unix epoch.
    sales: BTreeMap<i64, u64>,
    searches: Vec<(String, u64)>,
    left_behind: VecDeque<String>,
    bought: VecDeque<String>,
}

impl Board {
    fn take(&mut self, record: &ConsumerRecord) {
        let key = record.key.as_deref().unwrap_or_default();
        let value = record.value.as_deref().unwrap_or_default();
        let value: Value = serde_json::from_slice(value).unwrap_or_default();
        let cart = String::from_utf8_lossy(key);
        let lines = match record.partition.topic.as_str() {
            "shop.sales" => {
                let minute = key.try_into().map_or(0, i64::from_be_bytes) / 60_000;
                self.sales.insert(minute, value.as_u64().unwrap_or_default());
                while self.sales.len() > LINES {
                    self.sales.pop_first();
                }
                return;
            }
            "shop.top-searches" => {
                self.searches = serde_json::from_value(value).unwrap_or_default();
                return;
            }
            "shop.left-behind" => {
                self.left_behind.push_back(format!("cart {cart}: {value}"));
                &mut self.left_behind
            }
            _ => {
                let Value::Object(order) = &value else { return };
                let (customer, products) = (&order["customer"], &order["products"]);
                let (name, town) = (&customer["name"], &customer["town"]);
                self.bought.push_back(format!("cart {cart}: {products} for {name} in {town}"));
                &mut self.bought
            }
        };
        while lines.len() > LINES {
            lines.pop_front();
        }
    }
}

impl Display for Board {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(to, "Sales a minute")?;
        for (minute, cents) in &self.sales {
            let (hour, minute) = (minute / 60 % 24, minute % 60);
            writeln!(to, "  {hour:02}:{minute:02} UTC {:>8}.{:02}", cents / 100, cents % 100)?;
        }
        writeln!(to, "\nTop searches")?;
        for (query, count) in &self.searches {
            writeln!(to, "  {count:>6} {query}")?;
        }
        for (title, lines) in [("Left behind", &self.left_behind), ("Bought", &self.bought)] {
            writeln!(to, "\n{title}")?;
            for line in lines {
                writeln!(to, "  {line}")?;
            }
        }
        Ok(())
    }
}

/// Consumes the shop's report topics and prints the reports as they change.
async fn show(client: &Client) -> Result<(), Box<dyn Error + Send + Sync>> {
    let config = ConsumerConfig {
        group: Some(GroupId::new("shop-window")),
        isolation: IsolationLevel::ReadCommitted,
        offset_reset: OffsetReset::Earliest,
        ..ConsumerConfig::default()
    };
    let mut consumer = Consumer::new(client, config)?;
    consumer.subscribe(REPORTS.map(TopicName::new))?;
    let mut board = Board::default();
    // Clear the screen on a terminal. Otherwise append.
    let clear = if stdout().is_terminal() { "\x1b[2J\x1b[H" } else { "\n" };
    loop {
        let records = consumer.poll(MINUTE).await?;
        records.iter().for_each(|record| board.take(record));
        println!("{clear}{board}");
    }
}
