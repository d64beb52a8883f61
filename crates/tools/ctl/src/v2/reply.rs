//! Output of the commands about keys.

use pintle_client::V2Node;
use pintle_print::json::{self, Object};

use super::client::KeysReply;
use crate::{Context, Error};

/// Returns true for the format that scripts use most, `--output simple`.
pub(super) fn is_simple(context: &Context) -> bool {
    context.flags().text("output") == "simple"
}

/// Prints the node of a reply in the format of `--output`.
pub(super) fn print(context: &mut Context, reply: &KeysReply) -> Result<(), Error> {
    let event = &reply.event;
    let (node, previous) = (&event.node, event.prev_node.as_ref());
    let value = node.value.as_deref().unwrap_or_default();
    let previous_value = previous.and_then(|node| node.value.as_deref()).unwrap_or_default();
    let is_delete = event.action == "delete";
    match context.flags().text("output") {
        "simple" if is_delete => {
            context.write_line(format_args!("PrevNode.Value: {previous_value}"))
        }
        "simple" => context.write_line(value),
        "extended" => {
            let mut text = format!(
                "Key: {}\nCreated-Index: {}\nModified-Index: {}\n",
                node.key, node.created_index, node.modified_index
            );
            if previous.is_some() {
                text.push_str(&format!("PrevNode.Value: {previous_value}\n"));
            }
            let ttl = node.ttl.unwrap_or_default();
            text.push_str(&format!("TTL: {ttl}\nIndex: {}\n", reply.index));
            if !is_delete {
                text.push_str(&format!("\n{value}\n"));
            }
            context.write(text.as_bytes())
        }
        "json" => {
            let previous = previous.map_or_else(|| "null".to_owned(), node_json);
            let object = Object::new().string("action", &event.action);
            let object = object.raw("node", &node_json(node)).raw("prevNode", &previous);
            context.write(object.line().as_bytes())
        }
        other => {
            let line = format!("Unsupported output format: {other}");
            context.write_error_line(line)
        }
    }
}

/// Returns a node in the order and with the zero values of Go's client.
fn node_json(node: &V2Node) -> String {
    let mut object = Object::new().string("key", &node.key);
    if node.dir {
        object = object.bool("dir", true);
    }
    let nodes = match &node.nodes[..] {
        [] => "null".to_owned(),
        nodes => json::array(nodes.iter().map(node_json)),
    };
    object = object
        .string("value", node.value.as_deref().unwrap_or_default())
        .raw("nodes", &nodes)
        .number("createdIndex", node.created_index)
        .number("modifiedIndex", node.modified_index);
    if let Some(expiration) = &node.expiration {
        object = object.string("expiration", expiration);
    }
    if let Some(ttl) = node.ttl.filter(|ttl| *ttl != 0) {
        object = object.number("ttl", ttl);
    }
    object.finish()
}
