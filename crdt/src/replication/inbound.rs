//! Serving the streams that anybody may open.

use std::collections::BTreeMap;

use aether_mesh::{Incoming, Node, PeerId, Stream};
use aether_task::JoinSet;
use tokio::task::AbortHandle;

/// Serves up to `limit` streams of the mesh's members at a time, and as many of outsiders. So
/// outsiders take no room from members. Among themselves they share it evenly: when it is full, the
/// one with the most streams loses its oldest.
pub async fn serve_streams<F>(
    node: Node,
    mut incoming: Incoming,
    limit: usize,
    serve: impl Fn(Stream) -> F,
) where
    F: Future<Output = Option<()>> + Send + 'static,
{
    let mut of_members = JoinSet::new();
    let mut of_outsiders = JoinSet::new();
    let mut places: Vec<(PeerId, AbortHandle)> = Vec::new();
    while let Some(stream) = incoming.next().await {
        while of_members.try_join_next().or_else(|| of_outsiders.try_join_next()).is_some() {}
        let peer = stream.peer();
        if !node.is_outsider(&peer) {
            if of_members.len() < limit {
                of_members.spawn(serve(stream));
            }
            continue;
        }
        places.retain(|(_, task)| !task.is_finished());
        if places.len() >= limit {
            let Some(place) = place_to_free(&places, peer) else { continue };
            places.remove(place).1.abort();
        }
        places.push((peer, of_outsiders.spawn(serve(stream))));
    }
}

/// Returns the first place of a peer that has the most, unless `asker` has as many.
fn place_to_free<P: Copy + Ord, T>(places: &[(P, T)], asker: P) -> Option<usize> {
    let mut counts = BTreeMap::<P, usize>::new();
    places.iter().for_each(|(peer, _)| *counts.entry(*peer).or_default() += 1);
    let most = counts.values().max().filter(|most| Some(*most) > counts.get(&asker))?;
    places.iter().position(|(peer, _)| counts[peer] == *most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outsider_with_the_most_streams_gives_way() {
        let places = ['a', 'b', 'c', 'b'].map(|peer| (peer, ()));
        assert_eq!(place_to_free(&places, 'd'), Some(1));
        assert_eq!(place_to_free(&places, 'a'), Some(1));
        assert_eq!(place_to_free(&places, 'b'), None);
    }
}
