//! A cook and a guest plan a dinner, each with their own session. The cook passes its causal
//! context to the guest, so that the guest sees the cook's writes.
//!
//! ```text
//! cargo run -p causet-client --example dinner -- http://127.0.0.1:8090 http://127.0.0.1:8091
//! ```

use causet_client::{Error, Session};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Dinner {
    dish: String,
    guests: Vec<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let nodes: Vec<String> = std::env::args().skip(1).collect();
    let cook = Session::new(&nodes)?;
    let dinner = Dinner {
        dish: "soup".to_owned(),
        guests: vec![],
    };
    cook.put("dinner", &dinner).await?;

    // The guest tries another node first. The cook's context guarantees that it sees the dinner.
    let message = cook.save();
    let guest = Session::new(nodes.iter().rev())?;
    guest.restore(&message)?;
    while let Some(mut dinner) = guest.get::<Dinner>("dinner").await? {
        dinner.value.guests.push("Ada".to_owned());
        let put = guest.put("dinner", &dinner.value);
        match put.if_unchanged(&dinner.version).await {
            Err(Error::Changed(_)) => {} // Another guest wrote first: read again.
            put => {
                put?;
                break;
            }
        }
    }

    cook.merge(&guest);
    let dinner = cook.get::<Dinner>("dinner").await?;
    println!("{:?}", dinner.map(|dinner| dinner.value));
    println!("deleted: {}", cook.delete("dinner").await?);
    Ok(())
}
