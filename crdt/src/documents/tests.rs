//! Documents that were written without a record.

use std::collections::BTreeMap;

use aether_mesh::{Node, Preset};

use super::{
    DocumentError, lanes,
    proto::{
        ActorId,
        body::{Body, Settings},
        content::{ObjId, TextUnit},
        op::write_op,
        template::{ACTOR, Template},
        weight::DEFAULT_LIMIT,
    },
};
use crate::{
    Spaces,
    replication::{Request, Space},
};

/// Returns a template with a number at each pair of an outer and an inner key.
fn nested(fields: &[(&str, &str)]) -> Template {
    let mut value = BTreeMap::<&str, BTreeMap<&str, u64>>::new();
    for &(outer, inner) in fields {
        value.entry(outer).or_default().insert(inner, 0);
    }
    Template::of(&value).unwrap()
}

async fn write_unlisted(space: &Space, name: &str, template: &Template) {
    let document = template.document(name);
    let feed = lanes::own_feed(space).await.unwrap();
    let actor = ActorId::of(&space.id(), &document, &feed, 0);
    let mut body = Body::new(Settings { actor, unit: TextUnit::default(), limit: DEFAULT_LIMIT });
    body.take(template.change().unwrap().1, &ACTOR, |_| true).unwrap();
    body.apply().unwrap();
    body.edit(|edit| edit.put(ObjId::Root, "written", true)).unwrap();
    let ops = vec![write_op(0, &body.commit(0).unwrap().unwrap().bytes)];
    let listing = Vec::new();
    let append = |space, reply| Request::Append { space, document, feed, ops, listing, reply };
    space.request(append).await.unwrap().unwrap();
}

#[tokio::test]
async fn unlisted_documents_are_recognized_by_name() {
    let node = Node::builder(Preset::Local).mesh("unlisted").spawn().await.unwrap();
    let space = Spaces::open(&node).await.unwrap().create("notes").await.unwrap();
    let template = |name: &str| nested(&[(name, "first")]);
    // The first is found by a scan of all documents, the second among the new entries.
    for name in ["diary", "plans"] {
        write_unlisted(&space, name, &template(name)).await;
        space.document_from(name, &template("unrelated")).check_template().await.unwrap();
        let later = nested(&[(name, "first"), (name, "added"), ("added", "inner")]);
        let checked = space.document_from(name, &later).check_template().await;
        assert!(matches!(checked, Err(DocumentError::OtherTemplate { .. })), "{checked:?}");
        let found = space.find_document(name).await;
        assert!(matches!(found, Err(DocumentError::UnknownTemplate { .. })), "{found:?}");
    }
    space.document_from("diary", &template("diary")).create().await.unwrap();
    assert_eq!(space.templates_of("diary").unwrap(), [template("diary")]);
    write_unlisted(&space, "text", &Template::text()).await;
    space.set::<String>("aether documents").insert(&"text".to_owned()).await.unwrap();
    assert_eq!(space.templates_of("text").unwrap(), [Template::text()]);
    for name in ["plans", "text"] {
        assert!(space.delete_document(name).await.unwrap());
        assert!(space.find_document(name).await.unwrap().is_none());
    }
    assert_eq!(space.contents().unwrap().documents, ["diary"]);
    node.shutdown().await;
}
